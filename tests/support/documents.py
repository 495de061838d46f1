"""Run the examples in Markdown pages, and check or update the output that the pages show."""

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from kube32_sim.cli.arguments import PROGRAM_ENV_VAR
from tests.support.plugin import DISABLED_PLUGINS
from tests.support.programs import DEFAULT_KUBECTL, HELM, SINGLE_THREADED
from tests.support.servers import CLONE, command_environment
from tests.support.waiting import WAIT_TIMEOUT

DOCUMENTS = sorted(
    [
        *CLONE.glob("*.md"),
        *CLONE.glob("docs/**/*.md"),
        *CLONE.glob("benchmarks/*.md"),
        CLONE / "controllers/README.md",
    ]
)

# Examples that no page has room for, and that must keep giving their results.
FURTHER_EXAMPLES = CLONE / "tests/e2e/docs/further_examples"

UPDATE = os.environ.get("UPDATE_DOCS") == "1"
UPDATE_HINT = "if the change is intended, run this test again with UPDATE_DOCS=1"

_COMMAND = re.compile(r"^\$ (.*)\n((?:(?!\$ |```).*\n)*)", re.M)


@dataclass(frozen=True)
class Command:
    """A `$` line in a `console` block, and the output shown below it."""

    text: str
    output: str


def blocks(document: str, language: str) -> list[str]:
    """Return the contents of the fenced code blocks in one language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", document, re.M | re.S)


def find_block(document: str, language: str, fragment: str) -> str:
    """Return the only code block in a language that contains `fragment`."""
    [block] = (block for block in blocks(document, language) if fragment in block)
    return block


def commands(document: str) -> list[Command]:
    return [Command(text, output) for text, output in _COMMAND.findall(document)]


def user_environment(home: Path, kubeconfig: Path) -> dict[str, str]:
    """Return the environment of a reader who has kubectl and Helm, and has activated the virtual environment."""
    programs = (DEFAULT_KUBECTL.path(), HELM[4].path(), sys.executable)
    directories = (*(Path(program).parent for program in programs), os.environ["PATH"])
    path = os.pathsep.join(map(str, directories))
    return command_environment(
        HOME=str(home),
        PATH=path,
        KUBECONFIG=str(kubeconfig),
        PYTEST_ADDOPTS=" ".join(DISABLED_PLUGINS),  # A reader has none of our test tools, which are slow to import.
        **SINGLE_THREADED,
    )


def run(command: str, environment: dict[str, str]) -> str:
    """Run a shell command in the repository root, require success, and return stdout and stderr combined."""
    # With kubectl on PATH, this is the only command for which run.py installs nothing.
    command = command.replace("python3 run.py kubectl", f"{shlex.quote(sys.executable)} ./run.py kubectl")
    command = command.replace(
        "python3 run.py", f"env {PROGRAM_ENV_VAR}='python3 run.py' {shlex.quote(sys.executable)} -m kube32_sim"
    )
    command = command.replace(" wait --for", f" wait --timeout={WAIT_TIMEOUT}s --for")
    result = subprocess.run(
        ["sh", "-c", command],
        check=False,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        cwd=CLONE,
        env=environment,
        timeout=WAIT_TIMEOUT,
    )
    assert result.returncode == 0, f"{command}: {result.returncode}\n{result.stdout}"
    return result.stdout.replace(environment["HOME"], "/home/me")


def normalize_virtual(output: str) -> str:
    """Mask the output that varies even on a virtual clock: ports, elapsed real time and column widths."""
    output = re.sub(r"127\.0\.0\.1:\d+", "<address>", output)
    output = re.sub(r"\bin \d+\.\d+s\b", "in <elapsed>", output)
    return "\n".join(re.sub(r" {2,}", "  ", line).strip() for line in output.strip().splitlines())


def normalize_real(output: str) -> str:
    """Mask the output that varies on a running clock, which also includes times, ages and generated names."""
    output = re.sub(r"\d{4}-\d\d-\d\dT[\d:.]+Z", "<time>", normalize_virtual(output))
    output = re.sub(r"(?<!-)\b(\d+[smh])+\b", "<age>", output)
    return re.sub(r"(-[0-9a-z]{8,10})?-([bcdfghjklmnpqrstvwxz2456789]{5}|[0-9a-f]{5})\b", "-<generated>", output)


def find_missing_lines(quote: str, output: str) -> list[str]:
    """Return the quoted lines that are not part of any line of the output. In a quote, `...` stands for any text."""
    assert quote.strip()
    patterns = {line: ".*".join(map(re.escape, line.strip().split("..."))) for line in quote.splitlines()}
    return [line for line, pattern in patterns.items() if not re.search(pattern, output)]


def markdown_table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    lines = [[str(cell).replace("|", r"\|") for cell in line] for line in (header, ["---"] * len(header), *rows)]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


class Page:
    """A Markdown file under test. With UPDATE_DOCS=1, its checks rewrite outdated text instead of failing."""

    def __init__(self, path: str | Path) -> None:
        self.path = CLONE / path

    @property
    def text(self) -> str:
        return self.path.read_text(encoding="utf-8")

    def check_text(self, actual: str) -> None:
        """Check the whole of a generated page."""
        self._check((0, len(self.text)), actual, "page")

    def check_table(self, header: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
        """Check the table that has this header."""
        (match,) = re.finditer(re.escape(f"| {' | '.join(header)} |\n") + r"(\|.*\n)*", self.text)
        self._check(match.span(), markdown_table(header, rows), "table")

    def check_block(self, language: str, actual: str) -> None:
        """Check the page's only code block in this language."""
        (match,) = re.finditer(rf"^```{language}\n(.*?)^```$", self.text, re.M | re.S)
        self._check(match.span(1), actual, f"{language} block")

    def check_output(self, index: int, actual: str, normalize: Callable[[str], str] = normalize_real) -> None:
        """Check the output of a command, given its index among all commands of the page."""
        match = list(_COMMAND.finditer(self.text))[index]
        actual = "".join(f"{line.rstrip()}\n" for line in actual.rstrip().splitlines())
        if normalize(actual) != normalize(match[2]):
            self._check(match.span(2), actual, f"output of `{match[1]}`")

    def _check(self, span: tuple[int, int], actual: str, subject: str) -> None:
        text, (start, end) = self.text, span
        if UPDATE:
            self.path.write_text(text[:start] + actual + text[end:], encoding="utf-8")
        else:
            assert text[start:end] == actual, f"{self.path.name}: outdated {subject}; {UPDATE_HINT}. Actual:\n{actual}"
