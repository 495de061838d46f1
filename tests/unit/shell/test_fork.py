"""Tests that a fork continues a script exactly."""

from __future__ import annotations

import pytest

from kube32_sim.shell import SIGNALS, Budget, Fork, HistoryLost
from tests.support.shell import START, advance, run, start

SCRIPT = """
trap 'echo signal' USR1
exec 3>>log
touch followed; tail -f followed &
read name
for i in 1 2 3; do
    echo "$name $i $RANDOM $(date +%s) $!" | tee -a followed >&3
    sleep 2
done
cat log
"""


@pytest.mark.parametrize("slices", range(0, 40, 3))
def test_fork_at_any_point_gives_same_output_and_files(slices: int) -> None:
    original = start(SCRIPT, is_main=True, has_input=True)
    original.write_input(b"x\n")
    original.send_signal(SIGNALS["WINCH"])
    now = START
    for _ in range(slices):
        if not original.run(now, steps=3):
            now = original.wake_time
        original.read_output()
    fork = Fork(Budget()).copy_session(original)
    fork_of_fork = Fork(Budget()).copy_session(fork)
    expected = advance(original)
    assert expected.status == 0
    for session in (fork, fork_of_fork):
        assert advance(session) == expected
        assert run("cat log", session.container).stdout == run("cat log", original.container).stdout


def test_fork_does_not_change_files_of_original() -> None:
    original = start("echo a >f; sleep 1; echo b >>f")
    advance(original, 0)
    advance(Fork(Budget()).copy_session(original))
    assert run("cat f", original.container).stdout == b"a\n"


def test_fork_gives_up_script_with_long_history_and_original_continues() -> None:
    original = start("head -c 2000000 /dev/zero >f; cat f >/dev/null; sleep 1")
    advance(original, 0)
    assert isinstance(Fork(Budget()).copy_session(original).result, HistoryLost)
    assert advance(original).status == 0


def test_fork_says_that_it_gave_up_a_background_process() -> None:
    original = start("head -c 2000000 /dev/zero >f; cat f >/dev/null; sleep 1 &")
    advance(original, 0)
    fork = Fork(Budget()).copy_session(original)
    assert fork.result == 0
    assert isinstance(fork.background_error, HistoryLost)
