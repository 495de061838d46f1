"""Implement `kube32-sim preview`, which shows where pods would be scheduled."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import format_names, print_stderr
from kube32_sim.cli.commands.output import write_stdout
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, Placement, PreviewError
from kube32_sim.options import OptionError

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine


MAX_INT_DIGITS = 100_000  # in an operations file; parsing an integer takes quadratic time
DEFAULT_NAMESPACE = "default"


def run(parsed: argparse.Namespace) -> int:
    """Run the requested preview. Return 0, or 1 if a pod would not run, a rollout is stuck or `--verify` fails.

    Raises ManifestError, PreviewError or KubeconfigError for unusable input, and OptionError for conflicting options.
    """
    if is_analysis_requested(parsed):
        check_analysis_options(parsed)
        return run_analysis(parsed)
    check_options(parsed)
    return run_operations(parsed) if parsed.operations else run_preview(parsed)


def check_options(parsed: argparse.Namespace) -> None:
    if parsed.operations:
        _check_operations_options(parsed)
    elif not parsed.filename:
        raise OptionError("one of -f, --explain or --operations is required")
    elif parsed.nodes == "-" and "-" in parsed.filename:
        raise OptionError("-f and --nodes cannot both read from standard input")
    elif parsed.limit < 0:
        raise OptionError(f'invalid value "{parsed.limit}" for --limit: must be positive, or 0 for all nodes')
    elif parsed.limit and parsed.output in (None, "table"):
        raise OptionError("--limit requires -o wide, json or yaml")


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
        ("--limit", parsed.limit, "there are no per-node results"),
        ("--verify", parsed.verify, "only manifest previews can be verified"),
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
    """Run a file of Kestrel operations and print the results."""
    from kube32_sim.kestrel.operations import count_steps, run

    operations = read_operations(parsed.operations)
    with _open_progress_bar(count_steps(operations), "operations") as progress:
        results = run(operations, progress)
    if parsed.output == "yaml":
        import yaml

        write_stdout(yaml.safe_dump(results, sort_keys=False))
    else:
        write_stdout(json.dumps(results) + "\n")
    return 0


def read_operations(path: str) -> list[Any]:
    """Read a JSON list from a file, or from standard input if `path` is `-`."""
    sys.set_int_max_str_digits(MAX_INT_DIGITS)
    try:
        operations = json.loads(_read_file_or_stdin(path))
    except OSError as error:
        raise PreviewError(f"cannot read {path}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise PreviewError(f"{path} is not valid UTF-8") from None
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


def _read_file_or_stdin(path: str) -> str:
    if path != "-":
        return Path(path).read_text(encoding="utf-8")
    if sys.stdin is None:
        raise PreviewError("standard input is closed")
    return sys.stdin.buffer.read().decode("utf-8")


def _expand_manifests(
    parsed: argparse.Namespace, state: ClusterState, namespace: str
) -> tuple[Sequence[CandidatePod], ClusterState]:
    """Return the pods that the `-f` manifests define, and the updated cluster state."""
    from kube32_sim.client.manifests import read_manifests
    from kube32_sim.features.preview.workloads import expand_manifests

    loaded = read_manifests(parsed.filename, parsed.namespace or namespace)
    return expand_manifests(loaded, state, parsed.profile)


def _plan_changes(
    parsed: argparse.Namespace, state: ClusterState, namespace: str
) -> tuple[Sequence[CandidatePod], ClusterState]:
    """Return the pods that applying the `-f` manifests would create, and the state to place them on."""
    from kube32_sim.features.preview.rollout import plan_changes

    return plan_changes(*_expand_manifests(parsed, state, namespace), parsed.profile)


def run_preview(parsed: argparse.Namespace) -> int:
    """Schedule the pods of the manifests and print their placements."""
    from kube32_sim.features.preview.placer import (
        MAX_NODE_RESULTS,
        create_placer,
        iter_missing_controller_warnings,
        place_all,
    )
    from kube32_sim.features.preview.printer import render

    state, namespace = read_state(parsed)
    profile = parsed.profile
    pods, state = _plan_changes(parsed, state, namespace)
    placer = create_placer(profile, state, pods)
    output = parsed.output or "table"
    node_count = min(len(state.nodes), parsed.limit or len(state.nodes))
    if output != "table" and len(pods) * node_count > MAX_NODE_RESULTS:
        size = f"{len(pods)} pods on {node_count} nodes would produce {len(pods) * node_count}"
        hint = "use -o table or --limit"
        raise PreviewError(f"-o {output} is limited to {MAX_NODE_RESULTS} per-node results: {size}; {hint}")
    with _open_progress_bar(len(pods), "pods") as progress:
        placements = place_all(placer, pods, details=output != "table", limit=parsed.limit, progress=progress)
    for warning in dict.fromkeys((*state.warnings, *iter_missing_controller_warnings(pods, profile), *placer.warnings)):
        print_stderr(f"Warning: {warning}")
    write_stdout(render(placements, placer.profile, output, state.outcomes))
    code = verify_placements(placements, state, profile) if parsed.verify else 0
    counts = {
        "be placed": sum(not placement.node for placement in placements),
        "pass kubelet admission": placer.rejected,
    }
    problems = [f"{count} of {len(pods)} pods would not {step}" for step, count in counts.items() if count]
    problems += [f"the rollout of {outcome.name} would be stuck" for outcome in state.outcomes if outcome.stuck]
    if problems:
        print_stderr(f"kube32-sim: {'; '.join(problems)}")
    return 1 if problems else code


def read_state(parsed: argparse.Namespace) -> tuple[ClusterState, str]:
    """Read the cluster state, and return it with the default namespace for manifests.

    If `--profile` was not given, set `parsed.profile` to the server's scheduler profile, or else detect it from the
    nodes.
    """
    from kube32_sim.features.preview.profiles import detect_profile
    from kube32_sim.features.preview.state import assume_pod_limits

    state, namespace = _read_objects(parsed)
    parsed.profile = parsed.profile or state.server_scheduler
    if not parsed.profile:
        parsed.profile, reason = detect_profile(state.nodes)
        print_stderr(f"Using --profile {parsed.profile} because {reason}")
    if parsed.nodes and parsed.profile == "kubernetes":
        state = assume_pod_limits(state)
    if parsed.board_file is None:
        return state, namespace
    from kube32_sim.features.preview.node_changes import add_board_types

    return add_board_types(state, parsed.board_file), namespace


def _read_objects(parsed: argparse.Namespace) -> tuple[ClusterState, str]:
    if parsed.nodes and parsed.context:
        raise OptionError("--context cannot be used with --nodes, which reads the cluster from a file")
    if parsed.nodes:
        from kube32_sim.features.preview.state import read_file

        return read_file(parsed.nodes), DEFAULT_NAMESPACE
    from kube32_sim.client.kubeconfig import find_access
    from kube32_sim.features.preview.state import read_cluster

    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    return _run_async(read_cluster(access)), access.namespace or DEFAULT_NAMESPACE


def verify_placements(placements: Sequence[Placement], state: ClusterState, profile: str) -> int:
    from kube32_sim.cli.commands.verify import find_mismatches

    mismatches = _run_async(find_mismatches(placements, state, profile))
    for line in mismatches:
        print_stderr(f"differs: {line}")
    count = len(placements)
    reference = f"kube32-sim's own scheduler (profile {profile}), not a real cluster"
    if mismatches:
        print_stderr(
            f"kube32-sim: {len(mismatches)} of {count} pods differ from the preview; checked against {reference}"
        )
        return 1
    pods = "the pod matches" if count == 1 else f"all {count} pods match"
    print_stderr(f"verified against {reference}: {pods} the preview; no kubelets were run")
    return 0


def _run_async(coroutine: Coroutine[Any, Any, Any]) -> Any:
    import asyncio  # slow to import, and --operations does not need it

    return asyncio.run(coroutine)


def _open_progress_bar(total: int, unit: str) -> AbstractContextManager[Callable[[int], None]]:
    from kube32_sim.cli.progress import show_progress_bar

    return show_progress_bar(total, unit)


def is_analysis_requested(parsed: argparse.Namespace) -> bool:
    return parsed.explain is not None or parsed.how_many or bool(parsed.count) or bool(parsed.survive)


def check_analysis_options(parsed: argparse.Namespace) -> None:
    """Raise OptionError for an invalid combination with --explain, --how-many, --count or --survive."""
    given = {
        "--explain": parsed.explain is not None,
        "--how-many": parsed.how_many,
        "--survive": bool(parsed.survive),
        "--count": bool(parsed.count),
    }
    first = next(option for option, is_set in given.items() if is_set)
    if parsed.operations:
        raise OptionError(f"{first} cannot be used with --operations")
    if parsed.verify:
        raise OptionError(f"--verify cannot be used with {first}: there are no placements to verify")
    for option in ("--how-many", "--survive", "--count"):
        if given["--explain"] and given[option]:
            raise OptionError(f"{option} cannot be used with --explain, which analyzes a single pod")
    if given["--count"] and not given["--how-many"]:
        raise OptionError("--count requires --how-many")
    names = [name for name, _ in parsed.count]
    for name in dict.fromkeys(names):
        if names.count(name) > 1:
            raise OptionError(f"--count: {name} is given more than once")
    if given["--explain"] and not parsed.explain.strip("/"):
        raise OptionError("--explain requires a pod: NAME or NAMESPACE/NAME")
    if not given["--explain"] and not parsed.filename:
        raise OptionError(f"{first} requires -f")
    if parsed.nodes == "-" and "-" in parsed.filename:
        raise OptionError("-f and --nodes cannot both read from standard input")


def run_analysis(parsed: argparse.Namespace) -> int:
    """Run --explain, --how-many or --survive. The exit code is 0 even if the pods do not fit."""
    if parsed.explain is not None:
        return _explain(parsed)
    return _analyze_capacity(parsed) if parsed.how_many else _analyze_node_failure(parsed)


def _print_result(text: str, warnings: Iterable[str]) -> int:

    for warning in dict.fromkeys(warnings):
        print_stderr(f"Warning: {warning}")
    write_stdout(text)
    return 0


def _explain(parsed: argparse.Namespace) -> int:
    from kube32_sim.features.preview.changes_printer import render
    from kube32_sim.features.preview.explain import build_explanation

    state, namespace = read_state(parsed)
    namespace = parsed.namespace or namespace
    if parsed.filename:
        state, pod = _find_manifest_pod(parsed, state, namespace)
    else:
        state, pod = _find_pending_pod(parsed.explain, state, namespace)
    explanation = build_explanation(state, pod, parsed.profile)
    return _print_result(render(explanation, parsed.output or "table"), (*state.warnings, *explanation.warnings))


def _parse_pod_name(text: str, namespace: str) -> tuple[str, str]:
    """Parse `NAME`, `NAMESPACE/NAME` or `pod/NAME` into a namespace and a name."""
    words = text.split("/")
    if words[0] in ("pod", "pods", "po") and len(words) > 1:
        words = words[1:]
    if len(words) > 2 or not all(words):
        raise PreviewError(f"--explain: {text!r} is not a valid pod name; use NAME or NAMESPACE/NAME")
    return (words[0], words[1]) if len(words) == 2 else (namespace, words[0])


def _find_manifest_pod(
    parsed: argparse.Namespace, state: ClusterState, namespace: str
) -> tuple[ClusterState, CandidatePod]:
    """Find the pod named by `--explain` in the manifests, and return (cluster state, pod).

    In the returned state, the pods that precede it in the manifests have already been scheduled.
    """
    from kube32_sim.features.preview.explain import compute_state_after_placing

    profile = parsed.profile
    pods, state = _plan_changes(parsed, state, namespace)
    index = _find_pod_index(parsed.explain, pods, namespace)
    return compute_state_after_placing(state, pods[:index], pods[index], profile), pods[index]


def _find_pod_index(text: str, pods: Sequence[CandidatePod], namespace: str) -> int:

    pod_namespace, name = _parse_pod_name(text, namespace)
    has_namespace = "/" in text.removeprefix("pod/").removeprefix("pods/").removeprefix("po/")
    matches = [
        index
        for index, pod in enumerate(pods)
        if pod.name == name and (pod.namespace == pod_namespace or not has_namespace)
    ]
    if len(matches) == 1:
        return matches[0]
    if matches:
        qualified = [f"{pods[index].namespace}/{name}" for index in matches]
        raise PreviewError(f"--explain: multiple pods are named {name}: {', '.join(qualified)}")
    names = [f"{pod.namespace}/{pod.name}" for pod in pods]
    raise PreviewError(f"--explain: no pod {text} in the manifests (new pods: {format_names(names) or 'none'})")


def _find_pending_pod(text: str, state: ClusterState, namespace: str) -> tuple[ClusterState, CandidatePod]:
    """Find a Pending pod. Return the state without that pod, and the pod without its status."""
    from dataclasses import replace

    from kube32_sim.apis.core.pod.state import is_finished

    pod_namespace, name = _parse_pod_name(text, namespace)
    pods = {(pod["metadata"].get("namespace", "default"), pod["metadata"]["name"]): pod for pod in state.pods}
    pod = pods.get((pod_namespace, name))
    if pod is None:
        pending = [f"{ns}/{pod_name}" for (ns, pod_name), other in pods.items() if _is_pending(other)]
        raise PreviewError(
            f"--explain: no pod {pod_namespace}/{name} in the cluster "
            f"(Pending pods: {format_names(pending) or 'none'}); to explain a pod from a manifest, add -f FILE"
        )
    if is_finished(pod):
        raise PreviewError(f"--explain: pod {pod_namespace}/{name} has finished, so it will not be scheduled")
    if not _is_pending(pod):
        raise PreviewError(f"--explain: pod {pod_namespace}/{name} is already bound to node {pod['spec']['nodeName']}")
    manifest = {key: value for key, value in pod.items() if key != "status"}
    manifest["metadata"] = {"namespace": pod_namespace, **pod["metadata"]}
    remaining = replace(state, pods=[other for other in state.pods if other is not pod])
    return remaining, CandidatePod(manifest, source=f"pod {pod_namespace}/{name}")


def _is_pending(pod: JsonObject) -> bool:
    from kube32_sim.apis.core.pod.state import is_finished

    return not pod["spec"].get("nodeName") and not is_finished(pod)


def _analyze_capacity(parsed: argparse.Namespace) -> int:
    from dataclasses import replace

    from kube32_sim.cli.progress import show_progress_bar
    from kube32_sim.features.preview.capacity import MAX_PODS, CapacityPlanner, group_templates
    from kube32_sim.features.preview.capacity_printer import render
    from kube32_sim.features.preview.node_failure import estimate_resilient_capacity

    state, namespace = read_state(parsed)
    profile = parsed.profile
    # Hide the existing pods, so that none is treated as replaced by the manifests.
    pods, expanded = _expand_manifests(parsed, replace(state, pods=()), namespace)
    state = replace(expanded, pods=state.pods)
    templates = group_templates(pods, dict(parsed.count))
    with show_progress_bar(MAX_PODS, "pods") as progress:
        planner = CapacityPlanner(state, templates, profile, progress)
        result = planner.estimate(mix=len(templates) > 1 or bool(parsed.count))
    survival = None
    if parsed.survive:
        with show_progress_bar(len(planner.rounds) + 1, "candidates") as progress:
            survival = estimate_resilient_capacity(planner, parsed.survive, progress)
    warnings = (*state.warnings, *result.warnings, *(survival.warnings if survival is not None else ()))
    return _print_result(render(profile, result, survival, parsed.output or "table"), warnings)


def _analyze_node_failure(parsed: argparse.Namespace) -> int:
    from kube32_sim.features.preview.capacity_printer import render
    from kube32_sim.features.preview.node_failure import analyze_failures

    state, namespace = read_state(parsed)
    profile = parsed.profile
    pods, state = _plan_changes(parsed, state, namespace)
    result = analyze_failures(state, pods, profile, parsed.survive)
    return _print_result(render(profile, None, result, parsed.output or "table"), (*state.warnings, *result.warnings))
