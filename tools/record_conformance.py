"""Run conformance cases against a real kube-apiserver, and write its responses into their files.

The tool starts its own etcd and kube-apiserver on loopback, and never connects to an existing cluster. It then plays
each case on the simulator, prints the steps that differ, and adds them to tests/conformance/known_gaps.json, where you
write their reason.
"""

import argparse
import asyncio
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPException
from pathlib import Path
from ssl import SSLContext
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.version import KUBERNETES_RELEASE
from tests.conformance.kubectl_player import COMMANDS, RELEASE, CommandPlayer, play_commands
from tests.conformance.normalization import substitute
from tests.conformance.player import CASES, Response, Session, play, quote, read_response
from tests.conformance.watch_steps import Stream, drop_optional_bookmarks
from tests.support.apiserver import bare_cluster
from tests.support.programs import CONTROL_PLANE_DIRECTORY, KUBECTL
from tests.support.real_control_plane import RealControlPlane, running_control_plane
from tests.support.servers import ADMIN_TOKEN, admin_token_file
from tests.support.waiting import until
from tools.known_gaps import update_known_gaps
from tools.placeholders import Placeholders

QUIET_SECONDS = 0.5  # A watch that is silent for this long is assumed to have sent all its events.
KUBECTL_START_SECONDS = 2.0
LINE_WIDTH = 150


class RecordingSession(Session):
    """A session that stores each response in its step's `expect` instead of comparing the two."""

    def __init__(self, case: JsonObject, url: str, token: str = "", tls: SSLContext | None = None) -> None:
        super().__init__(case, url, token, tls)
        self._placeholders = Placeholders(self.variables["ns"], self.variables["sfx"])

    def step(self, step: JsonObject, label: str) -> None:
        if "sleep" in step:
            time.sleep(step["sleep"])
        elif "watch" in step:
            self._record_watch(step, label)
        else:
            super().step(step, label)

    def compare(self, step: JsonObject, response: Response, label: str, request: str) -> None:
        if step.get("unchecked"):
            if response.status >= 300 and response.status != step.get("until", {}).get("status"):
                raise ValueError(f"step {label} is unchecked, but {request} failed: {response.body}")
            return
        if response.status == 500:
            # The simulator answers such a request with a 4xx, so the expectation is written by hand.
            if "expect" not in step:
                raise ValueError(f"step {label} got a 500, so write its `expect` by hand: {response.body}")
            print(f"step {label} got a 500 and keeps its `expect`: {request}")
            step["internalError"] = self._placeholders.replace_in_body(response.body, {})
            return
        step.pop("internalError", None)
        step["expect"] = {"status": response.status}
        if step.get("only") != "status":
            body = self._placeholders.replace_in_body(response.body, step)
            step["expect"]["type"] = response.type
            if response.warnings:
                step["expect"]["warnings"] = [self._placeholders.replace_in_text(text) for text in response.warnings]
            step["expect"]["body"] = body

    def _record_watch(self, step: JsonObject, label: str) -> None:
        watch = substitute(step["watch"], self.variables)
        with closing(self.connect()) as connection:
            connection.request("GET", quote(watch["path"]), headers=self.headers(watch.get("headers") or {}))
            response = connection.getresponse()
            if response.status != 200:
                self.play_inner_steps(step, label)
                self.compare(step, read_response(response), label, f"WATCH {watch['path']}")
                return
            with closing(Stream(connection, response)) as stream:
                _wait_until_quiet(stream)
                initial = len(stream.events)
                self.play_inner_steps(step, label)
                if watch.get("to_end"):
                    until(lambda: stream.ended, f"the server ends the watch of step {label}")
                _wait_until_quiet(stream)
        events = drop_optional_bookmarks(stream.events, watch.get("bookmarks"))
        for event in events:
            if event["type"] == "ERROR" and event["object"]["code"] >= 500:
                raise ValueError(f"step {label}: {event['object']['message']}; watches need etcd 3.5.13 or newer")
        step["expect"] = {
            "status": 200,
            "type": response.getheader("Content-Type"),
            "initial": initial,
            "events": [self._placeholders.replace_in_body(event, step) for event in events],
        }


def _wait_until_quiet(stream: Stream) -> None:
    count = None
    while count != len(stream.events) and not stream.ended:
        count = len(stream.events)
        time.sleep(QUIET_SECONDS)


class CommandRecorder(CommandPlayer):
    """A player that stores kubectl's exit code and output in each step's `expect`."""

    def compare(self, step: JsonObject, actual: JsonObject, label: str) -> None:
        step["expect"] = actual

    def run_with_writes(self, step: Mapping[str, Any]) -> subprocess.CompletedProcess[str]:
        """Run a command, and make the writes of `during` after a pause.

        The player waits for kubectl's watch to appear in the metrics, but a real server also has watches of its own.
        """
        with ThreadPoolExecutor(1) as executor:
            command = executor.submit(self.run, step)
            time.sleep(KUBECTL_START_SECONDS)
            for write in step["during"]:
                self._session.send_unchecked(write["request"])
            return command.result()


def record_file(path: Path, url: str, token: str = "", tls: SSLContext | None = None) -> None:
    """Record the HTTP or kubectl case in a file. If a step fails, the file is left unchanged."""
    case = json.loads(path.read_bytes())
    with closing(RecordingSession(case, url, token, tls)) as session:
        if case.get("requires") == "compacted":
            oldest = "/api/v1/configmaps?resourceVersion=1&resourceVersionMatch=Exact"
            until(lambda: session.request("GET", oldest, {}).status == 410, "etcd is compacted", timeout=180)
        if _runs_kubectl(case):
            with session.started(), tempfile.TemporaryDirectory() as directory:
                CommandRecorder(session, case, url, Path(KUBECTL[RELEASE].path()), Path(directory)).play()
        else:
            session.play()
    path.write_bytes(f"{format_json(case)}\n".encode())


def _runs_kubectl(case: JsonObject) -> bool:
    return any("run" in step for step in case["steps"])


async def find_differences(case: JsonObject) -> dict[str, list[str]]:
    """Play a recorded case on a new simulator, and return its differences by step label."""
    if _runs_kubectl(case):
        async with bare_cluster() as cluster:  # kubectl sends no token over plain HTTP.
            return (await asyncio.to_thread(play_commands, case, cluster.url, Path(KUBECTL[RELEASE].path()))).differing
    with tempfile.TemporaryDirectory() as directory:
        tokens = admin_token_file(Path(directory))
        tokens.chmod(0o600)
        async with bare_cluster(token_file=tokens) as cluster:
            if case.get("requires") == "compacted":
                cluster.store.compact(cluster.store.revision)
            return (await asyncio.to_thread(play, case, cluster.url, ADMIN_TOKEN)).differing


def format_json(value: Any, indent: int = 0) -> str:
    """Format JSON with each short object or list on one line."""
    line = json.dumps(value, ensure_ascii=False)
    if len(line) + indent <= LINE_WIDTH or not isinstance(value, dict | list):
        return line
    if isinstance(value, dict):
        items = [f"{format_json(key)}: {format_json(item, indent + 1)}" for key, item in value.items()]
    else:
        items = [format_json(item, indent + 1) for item in value]
    margin = " " * indent
    return "\n".join([line[0], ",\n".join(f"{margin} {item}" for item in items), margin + line[-1]])


@contextmanager
def _running_server() -> Iterator[RealControlPlane]:
    """Run kube-apiserver with RBAC, and with its default admission plugins except ServiceAccount."""
    admission = ("TaintNodesByCondition", "StorageObjectInUseProtection")
    flags = ("--authorization-mode=RBAC", "--allow-privileged", "--etcd-compaction-interval=1m")
    with tempfile.TemporaryDirectory() as directory:
        # The first server's watch cache reaches back to revision 1, but one case needs that revision to be too old.
        with running_control_plane(Path(directory)):
            pass
        with running_control_plane(Path(directory), enabled_admission=admission, extra_flags=flags) as plane:
            yield plane


def check_version(version: str) -> None:
    """Exit unless a server's `gitVersion` belongs to the release that the simulator serves."""
    if not version.startswith(f"v{KUBERNETES_RELEASE}."):
        sys.exit(
            f"error: kube-apiserver is {version}, but the simulator serves {KUBERNETES_RELEASE}; "
            f"set {CONTROL_PLANE_DIRECTORY} to a directory with that release's programs, or pass --any-version"
        )


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.record_conformance", description=__doc__)
    parser.add_argument("files", nargs="*", type=Path, help="The cases to record. Defaults to all of them.")
    parser.add_argument("--any-version", action="store_true", help="Accept a kube-apiserver of another release.")
    options = parser.parse_args(arguments)
    paths = options.files or sorted([*CASES.glob("*/*.json"), *COMMANDS.glob("*.json")])
    failures = 0
    with _running_server() as plane:
        if not options.any_version:
            check_version(plane.request("GET", "/version")["gitVersion"])
        for path in paths:
            try:
                record_file(path, f"https://127.0.0.1:{plane.port}", plane.token, plane.tls)
                print(f"recorded {path}", flush=True)
                case = json.loads(path.read_bytes())
                area = "kubectl" if _runs_kubectl(case) else path.resolve().parent.name
                update_known_gaps(f"{area}/{path.stem}", asyncio.run(find_differences(case)))
            except (AssertionError, HTTPException, KeyError, OSError, ValueError, subprocess.TimeoutExpired) as error:
                print(f"error: {path} is unchanged: {type(error).__name__}: {error}", file=sys.stderr)
                failures += 1
    print(f"recorded {len(paths) - failures} of {len(paths)} cases")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
