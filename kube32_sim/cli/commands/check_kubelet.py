"""`kube32-sim check-kubelet`: check that a kubelet script runs pods and survives faults."""

import argparse
import logging
from collections.abc import Collection
from dataclasses import asdict

from kube32_sim.apimachinery.output.terminal import (
    escape_unprintable,
    format_names,
    format_table,
    pluralize,
    print_stderr,
    suggest,
)
from kube32_sim.apimachinery.util.hosts import describe_socket_error, parse_host
from kube32_sim.cli.commands.output import format_document, write_stdout
from kube32_sim.cli.process import run_until_stopped
from kube32_sim.options import CommandError, OptionError, format_choices, format_invalid_value
from kube32_sim.testing.kubelet_checks.checks import CHECKS
from kube32_sim.testing.kubelet_checks.runner import BoardRunner, CheckResult, CheckRunner

STRICT_HINT = "A board's server differs from these clusters. To check against its responses and limits, add --strict."


def run(parsed: argparse.Namespace) -> int:
    _validate(parsed)
    results = {name: CheckResult(name, "Skipped") for name in CHECKS if name in (parsed.only or CHECKS)}
    skipped = list(parsed.skip)
    if parsed.listen:
        skipped.append("reboot")
        if not parsed.only and "firmware" not in skipped:
            skipped.append("firmware")
            results["firmware"].message = "its image cannot boot; pass --only firmware to send it to the board anyway"
    selected = [name for name in results if name not in skipped]
    if not selected:
        raise OptionError(f"{'--skip' if parsed.skip else '--listen skips reboot, which'} leaves no check to run")
    results |= {result.name: result for result in _run_checks(parsed, selected)}
    if parsed.output:
        write_stdout(format_document({"checks": [asdict(result) for result in results.values()]}, parsed.output))
        if not parsed.strict:
            print_stderr(STRICT_HINT)
    else:
        write_stdout(_format_results(results.values()) + ("" if parsed.strict else f"\n{STRICT_HINT}\n"))
    return int(any(each.result == "Failed" for each in results.values()))


def _validate(parsed: argparse.Namespace) -> None:
    if parsed.listen is not None:
        if parsed.script:
            raise OptionError("--listen checks a board instead of a command; leave out one of the two")
        if parsed.jobs not in (None, 1):
            raise OptionError("--listen runs one check at a time; leave out --jobs")
    elif not parsed.script:
        raise OptionError(
            "name a command, as in: -- python3 kubelet.py {url}; or check a board with --listen HOST:PORT"
        )
    for flag, names in (("--only", parsed.only), ("--skip", parsed.skip)):
        for name in names:
            if name not in CHECKS:
                raise OptionError(
                    format_invalid_value(flag, name, format_choices(list(CHECKS)) + suggest(name, CHECKS))
                )
    for flag, number in (("--jobs", parsed.jobs), ("--timeout", parsed.timeout)):
        if number is not None and number <= 0:
            raise OptionError(format_invalid_value(flag, f"{number:g}", "must be greater than 0"))


def _parse_address(text: str) -> tuple[str, int]:
    host, port = parse_host(text), text.rpartition(":")[2]
    if not host or ":" not in text or not port.isdecimal() or int(port) > 65535:
        raise OptionError(format_invalid_value("--listen", text, "must be HOST:PORT, such as 0.0.0.0:6443"))
    return host, int(port)


def _run_checks(parsed: argparse.Namespace, names: list[str]) -> list[CheckResult]:
    """Run the checks, and show their progress on standard error. Raise KeyboardInterrupt after SIGINT or SIGTERM."""
    results: list[CheckResult] = []
    unfinished = list(names)

    def show_progress(finished: str) -> None:
        unfinished.remove(finished)
        if unfinished:
            print_stderr(f"{len(names) - len(unfinished)}/{len(names)} done, waiting for {format_names(unfinished)}")

    runner: CheckRunner | BoardRunner
    if parsed.listen is None:
        runner = CheckRunner(
            parsed.script,
            timeout=parsed.timeout,
            jobs=parsed.jobs,
            strict=parsed.strict,
            firmware=parsed.firmware,
            on_finished=show_progress,
        )
        print_stderr(f"Running {pluralize(len(names), 'check')} in real time, which can take a minute...")
    else:
        runner = BoardRunner(
            *_parse_address(parsed.listen),
            timeout=parsed.timeout,
            strict=parsed.strict,
            firmware=parsed.firmware,
            on_finished=show_progress,
            notify=print_stderr,
        )
        print_stderr("The clusters accept any client as an administrator, and run no local program.")

    async def collect_results() -> None:
        try:
            results.extend(await runner.run(names))
        except OSError as error:  # For a command, the runner reports errors as results.
            reason = describe_socket_error(error)
            raise CommandError(
                f"cannot listen on {parsed.listen}: {reason}; choose another --listen address"
            ) from error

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
