"""Declare the cases of the growth benchmark, and time their work."""

from __future__ import annotations

import hashlib
import resource
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from typing import Unpack

import orjson

from kube32_sim import Cluster
from kube32_sim.options import OptionKeywords
from kube32_sim.testing import Kube32

COMPARED_KINDS = ("nodes", "pods", "deployments", "daemonsets", "jobs", "events")


class Run:
    """One run of a case.

    Attributes:
        seconds: The CPU time of the timed blocks, in this process and in the commands that it ran.
        digest: A hash of the objects that the case's cluster ended with.
    """

    def __init__(self, size: int) -> None:
        self.size = size
        self.seconds = 0.0
        self.digest = ""

    @contextmanager
    def timed(self) -> Iterator[None]:
        started = _read_cpu_seconds()
        yield
        self.seconds += _read_cpu_seconds() - started

    @contextmanager
    def cluster(self, **options: Unpack[OptionKeywords]) -> Iterator[Kube32]:
        """Run a cluster on the virtual clock."""
        options.setdefault("clock", "virtual")
        with Cluster(**options) as kube32:
            yield kube32
            objects = [kube32.list(kind, namespace=None) for kind in COMPARED_KINDS]
            self.digest = hashlib.sha256(orjson.dumps(objects, option=orjson.OPT_SORT_KEYS)).hexdigest()

    def command(self, *arguments: str, exit_codes: tuple[int, ...] = (0,)) -> str:
        """Time a kube32-sim command, and return its output."""
        with self.timed():
            process = subprocess.run(
                [sys.executable, "-m", "kube32_sim", *arguments], capture_output=True, text=True, check=False
            )
        check(process.returncode in exit_codes, process.stderr)
        return process.stdout


def send(kube32: Kube32, method: str, path: str, body: object = None, **headers: str) -> bytes:
    """Send a request over HTTP, and return the body of its response."""
    headers = {"Content-Type": "application/json"} | {name.replace("_", "-"): text for name, text in headers.items()}
    with closing(HTTPConnection("127.0.0.1", kube32.port)) as connection:
        connection.request(method, path, None if body is None else orjson.dumps(body), headers)
        response = connection.getresponse()
        content = response.read()
    check(response.status < 300, f"{method} {path}: {content[:500]!r}")
    return content


def _read_cpu_seconds() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def check(condition: object, problem: str) -> None:
    """Fail a case whose work was not done, because its time would mean nothing."""
    if not condition:
        raise RuntimeError(problem)


@dataclass(frozen=True)
class Case:
    """A piece of work, with its usual size in `unit`."""

    size: int
    unit: str
    function: Callable[[Run], None]


CASES: dict[str, Case] = {}


def case(name: str, size: int, unit: str) -> Callable[[Callable[[Run], None]], Callable[[Run], None]]:
    """Register a function as a case."""

    def register(function: Callable[[Run], None]) -> Callable[[Run], None]:
        CASES[name] = Case(size, unit, function)
        return function

    return register
