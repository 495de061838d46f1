"""Run a pinned kubectl (see `programs`) with a separate home directory for each test."""

import json
import os
import queue
import select
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.support.programs import DEFAULT_KUBECTL, SINGLE_THREADED
from tests.support.waiting import WAIT_TIMEOUT


@dataclass(frozen=True)
class Kubectl:
    """A callable kubectl with its own kubeconfig and home. `binary` and `minor` select another version."""

    kubeconfig: Path
    home: Path
    namespace: str = "default"
    # A missing kubectl must skip the test now, because the test may later call it from another thread.
    binary: str = field(default_factory=DEFAULT_KUBECTL.path)
    minor: int = 0

    def __call__(self, *arguments: str, stdin: str | None = None, **environment: str) -> str:
        """Run a command that must succeed, and return its stdout."""
        result = self.run(*arguments, stdin=stdin, **environment)
        assert result.returncode == 0, (
            f"kubectl {' '.join(arguments)}: {result.returncode}\n{result.stdout}{result.stderr}"
        )
        return result.stdout

    def run_without_warnings(self, *arguments: str, stdin: str | None = None, **environment: str) -> str:
        """Run a command that must succeed with empty stderr, and return its stdout."""
        result = self.run(*arguments, stdin=stdin, **environment)
        assert (result.returncode, result.stderr) == (0, ""), (
            f"kubectl {' '.join(arguments)}\n{result.stdout}{result.stderr}"
        )
        return result.stdout

    def stderr_of(self, *arguments: str, stdin: str | None = None) -> str:
        """Run a command that must succeed, and return its stderr."""
        result = self.run(*arguments, stdin=stdin)
        assert result.returncode == 0, (
            f"kubectl {' '.join(arguments)}: {result.returncode}\n{result.stdout}{result.stderr}"
        )
        return result.stderr

    def fails(self, *arguments: str, stdin: str | None = None) -> str:
        """Run a command that must fail, and return its stderr."""
        result = self.run(*arguments, stdin=stdin)
        assert result.returncode != 0, f"kubectl {' '.join(arguments)} succeeded:\n{result.stdout}"
        return result.stderr

    def json(self, *arguments: str) -> Any:
        return json.loads(self(*arguments, "-o", "json"))

    def get_field(self, reference: str, path: str) -> str:
        """Return what a JSONPath such as `.spec.replicas` selects in `deploy/web`, or in a list such as `pods`."""
        return self("get", reference, "-o", f"jsonpath={{{path}}}")

    def run(self, *arguments: str, stdin: str | None = None, **environment: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self._command(arguments),
            check=False,
            input=stdin or "",
            capture_output=True,
            text=True,
            env=self._environment(environment),
            cwd=self.home,
            timeout=WAIT_TIMEOUT,
        )

    @contextmanager
    def streaming(self, *arguments: str) -> Iterator[LineReader]:
        """Stream the output of a long-running command such as `get -w`, and stop it on exit."""
        process = subprocess.Popen(
            self._command(arguments),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=self._environment({}),
            cwd=self.home,
        )
        assert process.stdout is not None
        with process.stdout:
            lines = LineReader(iter(process.stdout.readline, ""))
            try:
                yield lines
            finally:
                process.terminate()
                process.wait()
                lines.join()

    @contextmanager
    def in_terminal(self, *arguments: str) -> Iterator[Terminal]:
        """Run a command such as `exec -it` in a pseudo-terminal, and stop it on exit."""
        master, slave = os.openpty()
        process = subprocess.Popen(
            self._command(arguments), stdin=slave, stdout=slave, stderr=slave, env=self._environment({}), cwd=self.home
        )
        try:
            yield Terminal(master, process)
        finally:
            process.terminate()
            process.wait()
            os.close(master)
            os.close(slave)

    def _command(self, arguments: tuple[str, ...]) -> list[str]:
        if arguments[:1] == ("wait",):  # Replace kubectl's default of 30s. A later --timeout takes precedence.
            arguments = ("wait", f"--timeout={WAIT_TIMEOUT}s", *arguments[1:])
        return [
            self.binary,
            f"--kubeconfig={self.kubeconfig}",
            f"--namespace={self.namespace}",
            *arguments,
        ]

    def _environment(self, extra: Mapping[str, str]) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("KUBE")}
        directories = {"HOME": str(self.home), "KUBECACHEDIR": str(self.home / "cache")}
        return inherited | SINGLE_THREADED | directories | dict(extra)


@dataclass(frozen=True)
class Terminal:
    """The user's side of a pseudo-terminal, and the process on its other side."""

    descriptor: int
    process: subprocess.Popen[bytes]

    def type(self, keys: str) -> None:
        os.write(self.descriptor, keys.encode())

    def read_until(self, end: str) -> str:
        """Return the new output, up to and including `end`."""
        output = b""
        while not output.endswith(end.encode()):
            assert select.select([self.descriptor], [], [], WAIT_TIMEOUT)[0], f"no {end!r} in {output!r}"
            output += os.read(self.descriptor, 1)
        return output.decode()


class LineReader:
    """Reads a stream's lines in a background thread, so that waiting for one can time out."""

    def __init__(self, source: Iterator[str]) -> None:
        self.seen: list[str] = []
        self._queue: queue.SimpleQueue[str] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._read, args=(source,), daemon=True)
        self._thread.start()

    def _read(self, source: Iterator[str]) -> None:
        for line in source:
            self._queue.put(line.rstrip("\n"))

    def join(self) -> None:
        self._thread.join()

    def rest(self) -> list[str]:
        """Return the unread lines. Call this after the stream has closed."""
        lines = []
        while not self._queue.empty():
            lines.append(self._queue.get())
        return lines

    def poll(self, predicate: Callable[[str], bool], timeout: float = 0.2) -> str:
        """Return the next matching line, or "" if none arrives within the timeout."""
        try:
            return self._next(predicate, time.monotonic() + timeout)
        except queue.Empty:
            return ""

    def wait_for(self, predicate: Callable[[str], bool], description: str) -> str:
        """Return the next matching line, or fail the test on timeout."""
        try:
            return self._next(predicate, time.monotonic() + WAIT_TIMEOUT)
        except queue.Empty:
            raise AssertionError(f"no {description} among {self.seen}") from None

    def _next(self, predicate: Callable[[str], bool], deadline: float) -> str:
        while True:
            line = self._queue.get(timeout=max(0.0, deadline - time.monotonic()))
            self.seen.append(line)
            if predicate(line):
                return line
