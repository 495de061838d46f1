"""Run the commands of each documentation page in order, and compare their output with the page.

In `sh` blocks, a `python3 run.py serve` line kills the previous server and starts a new one. Operators (lines that
start with `KUBECONFIG=`) run in the background. Other `sh` lines are not run.
"""

from __future__ import annotations

import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

import pytest

from tests.support.documents import Page, commands, normalize_real, normalize_virtual, run, user_environment
from tests.support.servers import CLONE, killable_server

FAST_PAGES = {"README"}
PAGES = [
    pytest.param(path, id=path.stem, marks=() if path.stem in FAST_PAGES else pytest.mark.slow)
    for path in [CLONE / "README.md", *sorted(CLONE.glob("docs/**/*.md"))]
    if commands(Page(path).text) and path.stem != "scaling"  # test_scaling.py runs that page
]


@contextmanager
def running_operator(command: str, environment: dict[str, str]) -> Iterator[None]:
    with subprocess.Popen(["sh", "-c", f"exec env {command}"], cwd=CLONE, env=environment) as process:
        try:
            yield
        finally:
            process.terminate()


@pytest.mark.parametrize("path", PAGES)
def test_commands_print_documented_output(path: Path, tmp_path: Path) -> None:
    page, indexes, normalize = Page(path), count(), normalize_virtual
    environment = user_environment(tmp_path, tmp_path / "kubeconfig")
    (tmp_path / ".kube").mkdir()
    with ExitStack() as processes:
        for language, block in re.findall(r"^```(sh|console)\n(.*?)^```$", page.text, re.M | re.S):
            for line in block.splitlines() if language == "sh" else ():
                local_line = re.sub(r"~|\$HOME", str(tmp_path), line).replace("0.0.0.0", "127.0.0.1")
                words = shlex.split(local_line, comments=True)
                if line.startswith("python3 run.py serve"):
                    processes.close()
                    processes.enter_context(killable_server(tmp_path, *words[3:]))
                    normalize = normalize_virtual if "virtual" in words else normalize_real
                elif line.startswith("KUBECONFIG="):
                    processes.enter_context(running_operator(local_line, environment))
            for command in commands(block):
                page.check_output(next(indexes), run(command.text, environment), normalize)
    assert next(indexes) == len(commands(page.text))
