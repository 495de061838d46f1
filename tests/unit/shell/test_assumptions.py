"""Tests of the assumptions on which a script may continue in an unknown image."""

import pytest

from kube32_sim.shell import Budget, Mount, Session, User, Volume
from tests.support.shell import START, advance, create_container, run, start

ROOT = User()
OTHER = User(1000, 1000)
UNKNOWN = User("image", "image")


def list_assumptions(session: Session) -> list[str]:
    advance(session)
    return [clause for clauses in session.assumptions.values() for clause in clauses]


@pytest.mark.parametrize(
    ("user", "script", "expected"),
    [
        (ROOT, 'echo "$A ${B:-b} $A"', ["the variable A is empty", "the variable B is empty"]),
        (ROOT, "env", ["the image sets no variables"]),
        (ROOT, "printenv HOME A || true", ["the variable A is empty"]),
        (ROOT, "echo a >/app/out", ['the directory of "/app/out" exists and can be written to']),
        (ROOT, "mkdir /data", ['the directory "/data" can be created']),
        (ROOT, "touch f; tar cf - f | tar xf - -C /app", ['the directory "/app" exists']),
        (OTHER, "mkdir -p /var/lib/app", ['the directory "/var/lib/app" can be created']),
        (OTHER, "rm -f /run/app.pid", ['"/run/app.pid" can be removed']),
        (UNKNOWN, "touch /ready", ['the directory of "/ready" exists and can be written to']),
        (UNKNOWN, "touch /tmp/d/f", ['the directory of "/tmp/d/f" exists and can be written to']),
        (ROOT, "touch f; source ./f", ["the image's sh has `source`"]),
        (ROOT, "[[ a = a ]] &>f", ["the image's sh has `[[`", "the image's sh has `&>`"]),
        (ROOT, "set -o pipefail", ["the image's sh has `pipefail`"]),
        (ROOT, "function f { :; }", ["the image's sh has `function`"]),
        (ROOT, "echo -e a; [ a == a ]", ["the image's sh has `echo -e`", "the image's sh has `==`"]),
        (ROOT, "trap : SIGTERM", ["the image's sh has `trap ... SIGNAME`"]),
        (ROOT, "bash -c 'echo .*'", ["the image has Bash 5.2 or later, in which `.*` skips `.` and `..`"]),
        (OTHER, "id", ["the image has no other names or groups for the user 1000"]),
    ],
)
def test_assumption_is_named(user: User, script: str, expected: list[str]) -> None:
    session = start(script, create_container("unknown", user=user))
    assert list_assumptions(session) == expected
    assert session.result == 0


@pytest.mark.parametrize(
    ("user", "script"),
    [
        (ROOT, "A=1; unset B; echo $A $B $HOME 'source $C'"),
        (ROOT, "mkdir -p /var/lib/app; touch /var/lib/app/f /ready; rm -f /run/app.pid"),
        (UNKNOWN, "touch /tmp/f; mkdir /tmp/d; mkdir -p /tmp/a/b; touch /tmp/a/b/f; rm -rf /tmp/x; mktemp -d"),
        (UNKNOWN, "mkdir -p /work/a/b; touch /work/a/b/f"),
        (ROOT, "touch f; . ./f; bash -c 'source ./f; [[ a ]]'"),
        (OTHER, "id -u; id -g"),
    ],
)
def test_script_that_needs_nothing_unknown_assumes_nothing(user: User, script: str) -> None:
    session = start(script, create_container("unknown", user=user))
    assert list_assumptions(session) == []
    assert session.result == 0


@pytest.mark.parametrize(("fs_group", "is_assumed"), [(None, True), (7, False)])
def test_volume_with_unknown_mode_is_certainly_writable_only_with_fs_group(
    fs_group: int | None, is_assumed: bool
) -> None:
    volume = Volume(Budget(), is_known=False, mode=None)
    if fs_group is not None:
        volume.apply_group(fs_group)
    container = create_container(user=User(1000, 1000, (7,)), mounts=[Mount("/data", volume)])
    assert bool(list_assumptions(start("echo a >/data/f", container))) == is_assumed


@pytest.mark.parametrize(
    ("script", "is_simulated"),
    [("echo $A", False), ("touch /app/f", False), ("[[ a ]]", True), ("id", True), ("touch /tmp/f", True)],
)
def test_failure_is_doubted_only_after_an_unknown_variable_or_directory(script: str, is_simulated: bool) -> None:
    assert (run(f"{script}; exit 3", "unknown").status == 3) == is_simulated


def test_terminal_doubts_only_the_command_that_made_the_assumption() -> None:
    session = Session(create_container("unknown"), ["sh"], START, has_input=True, has_terminal=True)
    session.write_input(b"touch /app/f\rfalse\r")
    assert b"is not run" not in advance(session, 0).stdout
    session.write_input(b"touch /opt/f; false\r")
    assert b'failed after assuming that the directory of "/opt/f"' in advance(session, 0).stdout
