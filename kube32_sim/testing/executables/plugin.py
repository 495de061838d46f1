"""Start executables for the clusters of fixtures, and fail the test in which one of them fails."""

from __future__ import annotations

import os
from collections.abc import Generator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

from kube32_sim.testing.owners import add_finalizer

if TYPE_CHECKING:
    from kube32_sim.testing.executables.running import ExcuseWrites, RunningExecutable

__tracebackhide__ = True

_PROGRAMS = pytest.StashKey[list["RunningExecutable"]]()


def start_executable(
    config: pytest.Config,
    clock_mode: str,
    excuse_writes: ExcuseWrites,
    source: str | os.PathLike[str],
    args: Sequence[object],
    env: Mapping[str, str] | None,
    *,
    check: bool,
) -> RunningExecutable | None:
    """Start `source` unless it means a Python script, in which case the result is None."""
    from kube32_sim.apimachinery.util.usage_errors import UsageValueError
    from kube32_sim.testing.executables.lookup import explain_start_error, find_executable
    from kube32_sim.testing.executables.running import RunningExecutable
    from kube32_sim.testing.processes import parse_variables

    name = os.fspath(source)
    path = find_executable(name, config.rootpath, is_clock_shared=clock_mode == "shared")
    if path is None:
        return None
    if clock_mode not in ("ticking", "real"):
        raise UsageValueError(
            f"cannot start {name} on the {clock_mode} clock, because all but Python scripts run in real time; "
            'mark the test with @pytest.mark.kube32(clock="ticking")'
        )
    command = [str(word) for word in (path, *args)]
    try:
        program = RunningExecutable(config, command, excuse_writes, env=parse_variables(env), check=check)
    except OSError as error:
        raise UsageValueError(f"cannot start {path}: {explain_start_error(path, error)}") from None
    config.stash.setdefault(_PROGRAMS, []).append(program)
    add_finalizer(config, partial(_stop_program, config, program))
    return program


def _stop_program(config: pytest.Config, program: RunningExecutable) -> None:
    config.stash[_PROGRAMS].remove(program)
    program.stop()
    program.raise_if_failed()


def check_executables(config: pytest.Config) -> None:
    """Fail the test if one of the programs has failed."""
    for program in config.stash.get(_PROGRAMS, ()):
        program.raise_if_failed()


@pytest.hookimpl(trylast=True, specname="pytest_runtest_call")
def pytest_check_executables(item: pytest.Item) -> None:
    check_executables(item.config)


@pytest.hookimpl(hookwrapper=True, specname="pytest_runtest_makereport")
def pytest_report_executables(item: pytest.Item) -> Generator[None, Any]:
    """Say in a failed test's report which programs have ended. Only then is a program's failure forgotten."""
    report: pytest.TestReport = (yield).get_result()
    if not report.failed:
        return
    for program in item.config.stash.get(_PROGRAMS, ()):
        program.check()
        if program.failure and program.failure not in report.longreprtext:
            report.sections.append(("kube32-sim: program", program.failure))
        elif program.ending:
            report.sections.append(("kube32-sim: program", f"  the program {program.name} {program.ending}"))
        program.failure = None
