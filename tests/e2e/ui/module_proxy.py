"""Call the web UI's modules in Node.js."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kube32_sim.apiserver import ui
from tests.support import programs


class Modules:
    """Proxy that calls a function of a web UI module in a Node.js process."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def __call__(self, module: str, call: str, *args: Any) -> Any:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(json.dumps({"module": module, "call": call, "args": args}) + "\n")
        self._process.stdin.flush()
        return json.loads(self._process.stdout.readline())


@contextmanager
def running_modules() -> Iterator[Modules]:
    command = [programs.node(), "--no-warnings", str(Path(__file__).with_name("evaluate.mjs")), str(ui.STATIC_DIR)]
    with subprocess.Popen(command, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield Modules(process)
        assert process.stdin is not None
        process.stdin.close()
