"""`kube32-sim check-kubelet`: check that a kubelet script runs pods and survives faults."""

from __future__ import annotations

import argparse
import logging
from collections.abc import Collection
from dataclasses import asdict

from kube32_sim.apimachinery.util.terminal import (
    escape_unprintable,
    format_names,
    format_table,
    pluralize,
    print_stderr,
    suggest,
)
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.process import run_until_stopped
from kube32_sim.options import OptionError, format_choices, format_invalid_value
from kube32_sim.testing.kubelet_checks.checks import CHECKS
from kube32_sim.testing.kubelet_checks.runner import CheckResult, CheckRunner


def run(parsed: argparse.Namespace) -> int:
    _validate(parsed)
    results = {name: CheckResult(name, "Skipped") for name in CHECKS if name in (parsed.only or CHECKS)}
    selected = [name for name in results if name not in parsed.skip]
    if not selected:
        raise OptionError("--skip leaves no check to run")
    results |= {result.name: result for result in _run_checks(parsed, selected)}
    if parsed.output:
        write_stdout(format_document({"checks": [asdict(result) for result in results.values()]}, parsed.output))
    else:
        write_stdout(_format_results(results.values()))
    return int(any(each.result == "Failed" for each in results.values()))


def _validate(parsed: argparse.Namespace) -> None:
    if not any("{url}" in word for word in parsed.script):
        raise OptionError("the command must contain {url}, for the server's URL, as in: -- python3 kubelet.py {url}")
    for flag, names in (("--only", parsed.only), ("--skip", parsed.skip)):
        for name in names:
            if name not in CHECKS:
                raise OptionError(
                    format_invalid_value(flag, name, format_choices(list(CHECKS)) + suggest(name, CHECKS))
                )
    for flag, number in (("--jobs", parsed.jobs), ("--timeout", parsed.timeout)):
        if number is not None and number <= 0:
            raise OptionError(format_invalid_value(flag, f"{number:g}", "must be greater than 0"))


def _run_checks(parsed: argparse.Namespace, names: list[str]) -> list[CheckResult]:
    """Run the checks, and show their progress on standard error. Raise KeyboardInterrupt after SIGINT or SIGTERM."""
    results: list[CheckResult] = []
    unfinished = list(names)

    def show_progress(finished: str) -> None:
        unfinished.remove(finished)
        if unfinished:
            print_stderr(f"{len(names) - len(unfinished)}/{len(names)} done, waiting for {format_names(unfinished)}")

    async def collect_results() -> None:
        runner = CheckRunner(parsed.script, parsed.timeout, parsed.jobs, parsed.strict, show_progress)
        results.extend(await runner.run(names))

    print_stderr(f"Running {pluralize(len(names), 'check')} in real time, which can take a minute...")
    logging.disable(logging.WARNING)  # A failure shows the warnings of its own cluster, which the log would mix up.
    run_until_stopped(collect_results)
    if not results:
        raise KeyboardInterrupt
    return results


def _format_results(results: Collection[CheckResult]) -> str:
    """Format a table of all results, followed by the evidence for each failure."""
    rows = [(each.name, each.result, each.message.partition("\n")[0]) for each in results]
    lines = format_table([("CHECK", "RESULT", "MESSAGE"), *rows])
    for result in results:
        if evidence := result.message.splitlines()[1:]:
            lines += ["", f"Details of {result.name}:", *(f"  {escape_unprintable(line)}" for line in evidence)]
    return "\n".join(lines) + "\n"
