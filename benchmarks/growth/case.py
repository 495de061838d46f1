"""Declare the cases of the growth benchmark, and time their work."""

import cProfile
import gc
import hashlib
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from functools import partial
from http.client import HTTPConnection
from tempfile import TemporaryFile
from typing import Literal, Unpack

import orjson

from kube32_sim import Cluster
from kube32_sim.cli.main import run as run_command
from kube32_sim.options import OptionKeywords
from kube32_sim.testing import Kube32

COMPARED_KINDS = ("nodes", "pods", "deployments", "daemonsets", "jobs", "events")
Profile = Literal["kube32", "kubernetes"]
PROFILES: tuple[Profile, ...] = ("kube32", "kubernetes")


class Run:
    """One run of a case.

    Attributes:
        cost: The CPU seconds of the timed blocks, or with `counts_calls` their function calls in all threads.
        digest: A hash of the objects that the case's cluster ended with.
    """

    def __init__(self, size: int, *, counts_calls: bool = False) -> None:
        self.size = size
        self._counts_calls = counts_calls
        self.cost = 0.0
        self.digest = ""

    @contextmanager
    def timed(self) -> Iterator[None]:
        gc.collect()  # Otherwise a short block may pay for a collection that its setup has made due.
        if self._counts_calls:
            with cProfile.Profile() as profile:
                yield
            self.cost += sum(entry.callcount for entry in profile.getstats())
        else:
            started = time.process_time()
            yield
            self.cost += time.process_time() - started

    @contextmanager
    def cluster(self, **options: Unpack[OptionKeywords]) -> Iterator[Kube32]:
        """Run a cluster on the virtual clock."""
        options.setdefault("clock", "virtual")
        with Cluster(**options) as kube32:
            yield kube32
            objects = [kube32.list(kind, namespace=None) for kind in COMPARED_KINDS]
            self.digest = hashlib.sha256(orjson.dumps(objects, option=orjson.OPT_SORT_KEYS)).hexdigest()

    def command(self, *arguments: str, exit_codes: tuple[int, ...] = (0,)) -> None:
        """Time a kube32-sim command. It runs in this process, because the time to start one would hide growth."""
        with TemporaryFile("w+") as output, redirect_stdout(output), redirect_stderr(output):
            with self.timed():
                exit_code = run_command(arguments)
            output.seek(0)
            check(exit_code in exit_codes, output.read())


def send(kube32: Kube32, method: str, path: str, body: object = None, **headers: str) -> bytes:
    """Send a request over HTTP, and return the body of its response."""
    headers = {"Content-Type": "application/json"} | {name.replace("_", "-"): text for name, text in headers.items()}
    with closing(HTTPConnection("127.0.0.1", kube32.port)) as connection:
        connection.request(method, path, None if body is None else orjson.dumps(body), headers)
        response = connection.getresponse()
        content = response.read()
    check(response.status < 300, f"{method} {path}: {content[:500]!r}")
    return content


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


def case_in_each_profile(name: str, size: int, unit: str) -> Callable[[Callable[[Profile, Run], None]], None]:
    """Register a function as one case for each profile."""

    def register(function: Callable[[Profile, Run], None]) -> None:
        for profile in PROFILES:
            case(f"{name}-{profile}", size, unit)(partial(function, profile))

    return register
