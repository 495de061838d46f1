"""Replay recorded kubectl commands and compare exit codes and output.

A case is `{about, files, cleanup, steps}`. Each step is a command to `run` with the result to `expect`, or an unchecked
`request`. Recordings use `<placeholders>` for variable values, and collapse runs of spaces to two.
"""

import difflib
import http.client
import json
import os
import re
import shlex
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

from tests.conformance.normalization import substitute
from tests.conformance.player import Result, Session, extending_timeouts
from tests.conformance.shapes import UUID
from tests.support.http import Http
from tests.support.waiting import WAIT_TIMEOUT, until

COMMANDS = Path(__file__).parent / "commands"
RELEASE = 32  # kubectl minor version of the recordings; messages differ between versions


_RECENT_YEAR = r"20(?!24)\d\d"  # any year except 2024, which the cases use for fixed timestamps

_REPLACEMENTS: Sequence[tuple[str, str]] = (
    (UUID, "<uid>"),
    (r"/tmp/(LIVE|MERGED)-\d+/", r"<\1>/"),
    (r"(?m)^(---|\+\+\+) (\S+)\t.*$", r"\1 \2"),
    (rf"[A-Z][a-z]{{2}}, \d\d [A-Z][a-z]{{2}} {_RECENT_YEAR} \d\d:\d\d:\d\d [+-]\d{{4}}", "<time>"),
    (rf"\b{_RECENT_YEAR}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z", "<time>"),
    (r'(resourceVersion"?: )"\d+"', r'\1"<rv>"'),
    (r"\b10\.96\.\d+\.\d+", "<ip>"),
    (r"\b3[0-2]\d{3}\b", "<port>"),
    (r"eyJ[\w-]+\.[\w-]+\.[\w-]+", "<token>"),
    (r"\b[EIW]\d{4} \d\d:\d\d:\d\d\.\d+ +\d+ [\w.]+:\d+\]", "<log>"),
)
_AGE = re.compile(r"(?<![\w.:/-])(\d+[smhdy]){1,2}(?![\w/-])")
_NO_AGES = re.compile(r"cpu|memory|Reached expected")  # lines in which `1m` is not an age


def load_commands() -> dict[str, dict[str, Any]]:
    """Load all kubectl cases by ID (`kubectl/name`)."""
    files = sorted(COMMANDS.glob("*.json"))
    return {f"kubectl/{file.stem}": json.loads(file.read_text(encoding="utf-8")) for file in files}


@extending_timeouts
def play_commands(case: Mapping[str, Any], url: str, kubectl: Path) -> Result:
    """Replay a kubectl case and return its differences."""
    session = Session(case, url, "")
    try:
        with session.started(), tempfile.TemporaryDirectory() as directory:
            CommandPlayer(session, case, url, kubectl, Path(directory)).play()
    except (OSError, http.client.HTTPException, subprocess.TimeoutExpired, ValueError) as error:
        session.result.differing["end"] = [f"{type(error).__name__}: {error}"]
    finally:
        session.close()
    return session.result


class CommandPlayer:
    """Runner for one kubectl case."""

    def __init__(self, session: Session, case: Mapping[str, Any], url: str, kubectl: Path, directory: Path) -> None:
        self._session = session
        self._case = case
        self._url = url
        self._kubectl = kubectl
        self._directory = directory

    def play(self) -> None:
        self._session.remove_later(substitute(self._case.get("cleanup") or [], self._session.variables))
        self._write("config", self._kubeconfig())
        for name, content in substitute(self._case.get("files") or {}, self._session.variables).items():
            self._write(name, content)
        for number, step in enumerate(self._case["steps"], 1):
            if "request" in step:
                response = self._session.send_unchecked(step["request"])
                assert response.status < 300, f"step {number}: {response}"
            else:
                self._command(step, str(number))

    def _write(self, name: str, content: Any) -> None:
        text = content if isinstance(content, str) else json.dumps(content, indent=1)
        (self._directory / name).write_text(text, encoding="utf-8")

    def _kubeconfig(self) -> dict[str, Any]:
        context = {"cluster": "c", "user": "u", "namespace": self._session.variables["ns"]}
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "c",
            "clusters": [{"name": "c", "cluster": {"server": self._url, "insecure-skip-tls-verify": True}}],
            "users": [{"name": "u", "user": {"token": self._session.token}}],
            "contexts": [{"name": "c", "context": context}],
        }

    def _command(self, step: dict[str, Any], label: str) -> None:
        result = self.run_with_writes(step) if step.get("during") else self.run(step)
        actual: dict[str, Any] = {"exit": result.returncode}
        for stream, text in (("stdout", result.stdout), ("stderr", result.stderr)):
            if stream not in step.get("ignore", ()):
                actual[stream] = filter_lines(self._normalize(text), step)
        self.compare(step, actual, label)

    def compare(self, step: dict[str, Any], actual: dict[str, Any], label: str) -> None:
        expected = step["expect"]
        differing = [line for field in actual for line in differences(field, expected.get(field), actual[field])]
        self._session.report(label, f"kubectl {step['run']}", differing)

    def run_with_writes(self, step: Mapping[str, Any]) -> subprocess.CompletedProcess[str]:
        """Run a command, and make the writes of `during` as soon as kubectl is waiting for them."""
        watches = "apiserver_longrunning_requests"
        until(lambda: self._sum_metric(watches) == 0, "earlier watches are closed")
        # `wait --for=create` polls instead of watching.
        metric = 'apiserver_request_total.*code="404"' if "--for=create" in step["run"] else watches
        before = self._sum_metric(metric)
        with ThreadPoolExecutor(1) as executor:
            command = executor.submit(self.run, step)
            until(lambda: command.done() or self._sum_metric(metric) > before, "kubectl is waiting")
            for write in step["during"]:
                self._session.send_unchecked(write["request"])
            return command.result()

    def _sum_metric(self, pattern: str) -> float:
        with closing(Http(self._url)) as client:
            return sum(map(float, re.findall(rf"^{pattern}.* (\S+)$", client.get("/metrics"), re.M)))

    def run(self, step: Mapping[str, Any]) -> subprocess.CompletedProcess[str]:
        words = substitute(shlex.split(step["run"]), self._session.variables)
        return subprocess.run(
            [str(self._kubectl), *words],
            check=False,
            input=substitute(step.get("stdin", ""), self._session.variables),
            capture_output=True,
            text=True,
            env={
                "HOME": str(self._directory),
                "KUBECONFIG": str(self._directory / "config"),
                "PATH": os.environ.get("PATH", os.defpath),  # `kubectl diff` runs diff
                "LANG": "C",
                "TZ": "UTC",
            },
            cwd=self._directory,
            timeout=WAIT_TIMEOUT,
        )

    def _normalize(self, text: str) -> list[str]:
        """Split kubectl output into lines and replace variable values with placeholders."""
        variables = {name: self._session.variables[name] for name in ("ns", "sfx")}
        for name, value in variables.items():
            text = text.replace(value, f"${{{name}}}")
        return normalize_output(text.replace(self._url, "<server>").replace(str(self._directory), "<dir>"))


def normalize_output(text: str) -> list[str]:
    for pattern, replacement in _REPLACEMENTS:
        text = re.sub(pattern, replacement, text)
    lines = [line if _NO_AGES.search(line) else _AGE.sub("<age>", line) for line in text.split("\n")]
    return "\n".join(re.sub(r" {2,}|\t+", "  ", line).rstrip() for line in lines).rstrip("\n").split("\n")


def filter_lines(lines: list[str], step: Mapping[str, Any]) -> list[str]:
    """Return the lines that match the step's optional `grep` pattern."""
    return [line for line in lines if re.search(step.get("grep", ""), line)]


def differences(field: str, expected: Any, actual: Any) -> list[str]:
    if expected == actual:
        return []
    if not isinstance(actual, list):
        return [f"{field}: expected {expected}, got {actual}"]
    compared = difflib.unified_diff(expected or [], actual, n=0, lineterm="")
    return [f"{field}: {line}" for line in compared if not line.startswith(("---", "+++", "@@"))]
