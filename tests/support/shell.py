"""Run scripts in the simulated shell, in containers that resemble the stock images."""

from collections.abc import Mapping, Sequence
from math import inf
from typing import NamedTuple

from kube32_sim.shell import Budget, Container, Image, Mount, NotSimulated, Session, StartError, User, Volume
from kube32_sim.shell.programs import PROGRAMS

START = 1_800_000_000.0
ENVIRONMENT = {"PATH": "/usr/bin:/bin", "HOME": "/root"}
_PROGRAMS = frozenset(f"{directory}/{name}" for name in PROGRAMS for directory in ("/usr/bin", "/bin"))
_ABSENT = frozenset({"missing-program"})
IMAGES = {
    "ash": Image("ash", "busybox", _PROGRAMS, _ABSENT, has_old_bash=False),
    "dash": Image("dash", "gnu", _PROGRAMS, _ABSENT, has_old_bash=False),
    "bash": Image("bash", "gnu", _PROGRAMS, _ABSENT, has_old_bash=False),
    "unknown": Image(),
}


class Result(NamedTuple):
    status: int | NotSimulated | StartError | None
    stdout: bytes
    stderr: bytes
    seconds: float


def create_container(
    image: str = "ash",
    *,
    mounts: Sequence[Mount] = (),
    user: User | None = None,
    environment: Mapping[str, str] = ENVIRONMENT,
    budget: Budget | None = None,
    directories: Sequence[str] = ("etc",),
) -> Container:
    """Return a container whose working directory is the empty volume /work.

    The root of a known image has an empty /tmp, and `directories`, whose contents are unknown.
    """
    budget = budget or Budget()
    is_known = image != "unknown"
    root = Volume(budget, is_known=is_known, mode=0o755 if is_known else None)
    if is_known:
        root.add_directory("tmp", mode=0o1777)
        for name in directories:
            root.add_directory(name, is_known=False)
    return Container(
        budget,
        image=IMAGES[image],
        user=user or User(),
        mounts=[Mount("/", root), Mount("/work", Volume(budget, created=START)), *mounts],
        environment=environment,
        is_environment_complete=is_known,
        working_directory="/work",
        hostname="pod",
    )


def advance(session: Session, until: float = inf, steps: int = 2000) -> Result:
    """Run a session until it finishes, waits for something other than time, or `until` seconds after START."""
    output = {1: b"", 2: b""}
    now = max(session.time, START)
    while True:
        is_busy = session.run(now, steps)
        for chunk in session.read_output():
            output[chunk.descriptor] += chunk.data
        if not is_busy:
            if session.wake_time == inf or session.wake_time > START + until:
                return Result(session.result, output[1], output[2], round(session.time - START, 3))
            now = session.wake_time


def start(script: str, container: Container | str = "ash", **options: bool) -> Session:
    container = create_container(container) if isinstance(container, str) else container
    return Session(container, ["sh", "-c", script], START, **options)


def run(script: str, container: Container | str = "ash", until: float = 86400) -> Result:
    return advance(start(script, container), until)
