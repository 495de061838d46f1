"""Implement `kube32-sim preview`, which shows where pods would be scheduled."""

import argparse
import gc
import json
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

from kube32_sim.apimachinery.inputs.text import InputError, decode_text, read_bytes
from kube32_sim.apimachinery.output.terminal import print_stderr
from kube32_sim.apimachinery.serializer import yamltext
from kube32_sim.cli.commands.output import write_stdout
from kube32_sim.cli.progress import show_progress_bar
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.snapshot.memory import check_estimate
from kube32_sim.options import OptionError

MAX_OPERATIONS_BYTES = 512 << 20  # Unlike manifests, the operations of one run cannot be split into several files.
MAX_INT_DIGITS = 100_000  # in an operations file; parsing an integer takes quadratic time
ALLOCATIONS_PER_COLLECTION = 50_000


def run(parsed: argparse.Namespace) -> int:
    """Run the requested preview. Return 1 if its answer is no, or else 0.

    Raises ManifestError, PreviewError or KubeconfigError for unusable input, and OptionError for conflicting options.
    """
    check_options(parsed)
    if parsed.operations:
        return run_operations(parsed)
    with _limit_garbage_collection(has_trials=bool(list_questions(parsed))):
        return run_preview(parsed)


@contextmanager
def _limit_garbage_collection(*, has_trials: bool) -> Iterator[None]:
    """Run Python's garbage collector rarely if the preview has many trials, and otherwise not at all.

    Only trials leave much garbage. Without them, a collection would scan the whole cluster and free almost nothing.
    """
    thresholds = gc.get_threshold()
    gc.set_threshold(ALLOCATIONS_PER_COLLECTION if has_trials else 0)  # A threshold of 0 disables collections.
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)


def list_questions(parsed: argparse.Namespace) -> list[str]:
    """Return the given options that replace the list of placements with another answer."""
    given = {
        "--explain": parsed.explain is not None,
        "--drain": parsed.drain is not None,
        "--nodes-needed": parsed.nodes_needed,
        "--how-many": parsed.how_many,
        "--survive": bool(parsed.survive),
        "--count": bool(parsed.count),
    }
    return [option for option, is_set in given.items() if is_set]


def check_options(parsed: argparse.Namespace) -> None:
    questions = list_questions(parsed)
    if parsed.workers_only and not parsed.survive:
        raise OptionError("--workers-only requires --survive")
    if questions:
        _check_question_options(parsed, questions)
    elif parsed.operations:
        _check_operations_options(parsed)
    elif not parsed.filename:
        raise OptionError("one of -f, --explain, --survive, --drain, --nodes-needed or --operations is required")
    elif parsed.limit < 0:
        raise OptionError(f'invalid value "{parsed.limit}" for --limit: must be positive, or 0 for all nodes')
    elif parsed.limit and parsed.output in (None, "table"):
        raise OptionError("--limit requires -o wide, json or yaml")
    if parsed.scheduler_config is not None and parsed.profile not in (None, "kubernetes"):
        raise OptionError(
            f"--scheduler-config cannot be used with --profile {parsed.profile}: it configures kube-scheduler"
        )
    if parsed.nodes == "-" and "-" in parsed.filename:
        raise OptionError("-f and --nodes cannot both read from standard input")
    if parsed.nodes and parsed.context:
        raise OptionError("--context cannot be used with --nodes, which reads the cluster from a file")


def _check_question_options(parsed: argparse.Namespace, questions: list[str]) -> None:
    first, *others = questions
    if parsed.operations:
        raise OptionError(f"{first} cannot be used with --operations")
    if others and first == "--explain":
        raise OptionError(f"{others[0]} cannot be used with --explain, which analyzes a single pod")
    if first == "--nodes-needed" and parsed.survive:
        others.remove("--survive")
    if others and first in ("--drain", "--nodes-needed"):
        raise OptionError(f"{others[0]} cannot be used with {first}: ask one question at a time")
    if parsed.count and not parsed.how_many:
        raise OptionError("--count requires --how-many")
    names = [name for name, _ in parsed.count]
    for name in dict.fromkeys(names):
        if names.count(name) > 1:
            raise OptionError(f"--count: {name} is given more than once")
    if first == "--explain" and not parsed.explain.strip("/"):
        raise OptionError("--explain requires a pod: NAME or NAMESPACE/NAME")
    if first == "--drain" and not parsed.drain.strip():
        raise OptionError("--drain requires a node name or a label selector")
    if parsed.how_many and not parsed.filename:
        raise OptionError("--how-many requires -f, which defines the pods to count")


def _check_operations_options(parsed: argparse.Namespace) -> None:
    empty = "operations run on an empty cluster"
    for option, given, reason in (
        ("-f", parsed.filename, "the operations define the pods"),
        ("-n", parsed.namespace, "Kestrel has no namespaces"),
        ("--server", parsed.server, empty),
        ("--kubeconfig", parsed.kubeconfig, empty),
        ("--context", parsed.context, empty),
        ("--nodes", parsed.nodes, empty),
        ("--board-file", parsed.board_file, empty),
        ("--scheduler-config", parsed.scheduler_config, "operations always use the kestrel profile"),
        ("--strict", parsed.strict, "operations always use the kestrel profile"),
        ("--firmware", parsed.firmware, "operations always use the kestrel profile"),
        ("--limit", parsed.limit, "there are no per-node results"),
        (
            f"--profile {parsed.profile}",
            parsed.profile not in (None, "kestrel"),
            "operations always use the kestrel profile",
        ),
    ):
        if given:
            raise OptionError(f"{option} cannot be used with --operations: {reason}")
    if parsed.output in ("table", "wide"):
        raise OptionError(f"-o {parsed.output} cannot be used with --operations: use json or yaml")


def run_operations(parsed: argparse.Namespace) -> int:
    """Run a file of Kestrel operations and print the results. Explain each malformed operation on stderr."""
    from kube32_sim.kestrel.operations import count_steps, run

    operations = read_operations(parsed.operations)
    problems: dict[int, str] = {}
    with show_progress_bar(count_steps(operations), "operations") as progress:
        results = run(operations, progress, on_invalid=problems.__setitem__)
    for index, problem in problems.items():
        print_stderr(f"Operation {index + 1} of {len(operations)} is invalid: {problem}")
    if parsed.output == "yaml":
        write_stdout(yamltext.dumps(results))
    else:
        write_stdout(json.dumps(results) + "\n")
    return 0


def read_operations(path: str) -> list[Any]:
    """Read a JSON list from a file, or from standard input if `path` is `-`."""
    sys.set_int_max_str_digits(MAX_INT_DIGITS)
    try:
        operations = json.loads(_read_operations_text(path))
    except InputError as error:
        raise PreviewError(f"cannot read {path}: {error}") from None
    except RecursionError:
        raise PreviewError(f"{path} is nested too deeply") from None
    except json.JSONDecodeError as error:
        position = f"line {error.lineno}, column {error.colno}"
        raise PreviewError(f"{path} is not valid JSON: {error.msg} ({position})") from None
    except ValueError:
        raise PreviewError(f"{path}: a number has more than {MAX_INT_DIGITS} digits") from None
    if not isinstance(operations, list):
        raise PreviewError(f'{path}: must be a JSON list of operations, such as [["pending"]]')
    return operations


def _read_operations_text(path: str) -> str:
    data = read_bytes(path, max_bytes=MAX_OPERATIONS_BYTES)
    check_estimate(data, "use bulk_nodes and bulk_submit for many nodes and pods")
    return decode_text(data)


def run_preview(parsed: argparse.Namespace) -> int:
    """Preview manifests or answer a question about the cluster."""
    # These imports are slow, and --operations needs none of them.
    import asyncio

    from kube32_sim.cli.commands.preview_manifests import read_input
    from kube32_sim.cli.commands.preview_simulation import simulate

    parsed.output = parsed.output or "table"
    # `asyncio.run` would format its result for its signal handler, which takes seconds for a large cluster.
    with closing(asyncio.new_event_loop()) as loop:
        state, manifests = loop.run_until_complete(read_input(parsed))
    return asyncio.run(simulate(parsed, state, manifests))
