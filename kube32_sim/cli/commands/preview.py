"""`kube32-sim preview`: arguments in, an answer on stdout."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import print_stderr
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, Placement, PreviewError
from kube32_sim.options import OptionError

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine


MAX_INT_DIGITS = 100_000
"""Of a number in a file of operations: to read one takes time that grows with the square."""
DEFAULT_NAMESPACE = "default"


def run(parsed: argparse.Namespace) -> int:
    """The exit code: 0 answered, 1 with `--verify` where a cluster does otherwise.

    Raises ManifestError, PreviewError or KubeconfigError for unusable input, and OptionError for conflicting options.
    """
    if is_analysis(parsed):
        check_analysis_options(parsed)
        return run_analysis(parsed)
    check_options(parsed)
    return run_operations(parsed) if parsed.operations else run_preview(parsed)


def check_options(parsed: argparse.Namespace) -> None:
    if parsed.operations:
        _check_replay(parsed)
    elif not parsed.filename:
        raise OptionError("what to preview? -f names manifests, --explain a pod, --operations a file of operations")
    elif parsed.nodes == "-" and "-" in parsed.filename:
        raise OptionError("-f - and --nodes -: only one of them can be read from standard input")
    elif parsed.limit < 0:
        raise OptionError(f"--limit {parsed.limit}: how many nodes to tell of, from 1; 0: all")
    elif parsed.limit and parsed.output in (None, "table"):
        raise OptionError("--limit: a table tells of no nodes; -o wide, json and yaml do")


def _check_replay(parsed: argparse.Namespace) -> None:
    empty = "a replay starts from an empty cluster"
    for option, given, reason in (
        ("-f", parsed.filename, "a replay says itself which pods there are"),
        ("-n", parsed.namespace, "Kestrel's pods are in no namespaces"),
        ("--server", parsed.server, empty),
        ("--kubeconfig", parsed.kubeconfig, empty),
        ("--context", parsed.context, empty),
        ("--nodes", parsed.nodes, empty),
        ("--limit", parsed.limit, "results tell of no nodes"),
        ("--verify", parsed.verify, "only what the simulator's scheduler would do can be verified"),
        ("--profile kube32", parsed.profile == "kube32", "operations are Kestrel's own"),
    ):
        if given:
            raise OptionError(f"{option} does not go with --operations: {reason}")
    if parsed.output in ("table", "wide"):
        raise OptionError(f"-o {parsed.output} does not go with --operations: results are json or yaml")


def write_output(text: str) -> None:
    if sys.stdout is None:
        raise PreviewError("standard output is closed: there is nowhere to answer to")
    sys.stdout.write(text)


# --operations


def run_operations(parsed: argparse.Namespace) -> int:
    from kube32_sim.kestrel.operations import count_steps, run

    operations = read_operations(parsed.operations)
    with _progress(count_steps(operations), "operations") as progress:
        results = run(operations, progress)
    if parsed.output == "yaml":
        import yaml

        write_output(yaml.safe_dump(results, sort_keys=False))
    else:
        write_output(json.dumps(results) + "\n")
    return 0


def read_operations(path: str) -> list[Any]:
    """A JSON list from a file, or from stdin for `-`."""
    sys.set_int_max_str_digits(MAX_INT_DIGITS)
    try:
        operations = json.loads(_read(path))
    except OSError as error:
        raise PreviewError(f"cannot read {path}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise PreviewError(f"{path} is not UTF-8") from None
    except RecursionError:
        raise PreviewError(f"{path} is nested too deeply") from None
    except json.JSONDecodeError as error:
        where = f"line {error.lineno}, column {error.colno}"
        raise PreviewError(f"{path} is not JSON: {error.msg} ({where})") from None
    except ValueError:
        raise PreviewError(f"{path}: a number has more than {MAX_INT_DIGITS} digits") from None
    if not isinstance(operations, list):
        raise PreviewError(f'{path}: not a list of operations, such as [["pending"]]')
    return operations


def _read(path: str) -> str:
    if path != "-":
        return Path(path).read_text(encoding="utf-8")
    if sys.stdin is None:
        raise PreviewError("standard input is closed")
    return sys.stdin.buffer.read().decode("utf-8")


# -f


def _uses_upstream_controllers(profile: str) -> bool:
    from kube32_sim.features.preview.profiles import PROFILES

    return not PROFILES[profile].models_boards


def run_preview(parsed: argparse.Namespace) -> int:
    from kube32_sim.client.manifests import read_manifests
    from kube32_sim.features.preview.placer import (
        MAX_NODE_RESULTS,
        create_placer,
        missing_controller_warnings,
        place_all,
    )
    from kube32_sim.features.preview.printer import render
    from kube32_sim.features.preview.workloads import expand_manifests

    state, namespace = read_state(parsed)
    manifests = read_manifests(parsed.filename, parsed.namespace or namespace)
    profile = parsed.profile or "kube32"
    wanted, state = expand_manifests(manifests, state, upstream=_uses_upstream_controllers(profile))
    placer = create_placer(profile, state, wanted)
    output = parsed.output or "table"
    told = min(len(state.nodes), parsed.limit or len(state.nodes))
    if output != "table" and len(wanted) * told > MAX_NODE_RESULTS:
        size = f"{len(wanted)} pods on {told} nodes"
        cure = "use -o table, or --limit"
        raise PreviewError(f"-o {output} tells what each node says of each pod, too much for {size}: {cure}")
    with _progress(len(wanted), "pods") as progress:
        placements = place_all(placer, wanted, details=output != "table", limit=parsed.limit, progress=progress)
    for warning in dict.fromkeys((*state.warnings, *missing_controller_warnings(wanted, profile), *placer.warnings)):
        print_stderr(f"Warning: {warning}")
    write_output(render(placements, placer.profile, output))
    return verify(placements, state, profile) if parsed.verify else 0


def read_state(parsed: argparse.Namespace) -> tuple[ClusterState, str]:
    """(what there is, the namespace that manifests are in unless they say so)."""
    if parsed.nodes and parsed.context:
        raise OptionError("--context cannot be used with --nodes, which reads the cluster from a file")
    if parsed.nodes:
        from kube32_sim.features.preview.state import read_file

        return read_file(parsed.nodes), DEFAULT_NAMESPACE
    from kube32_sim.client.kubeconfig import find_access
    from kube32_sim.features.preview.state import read_cluster

    access = find_access(parsed.server, parsed.kubeconfig, context=parsed.context)
    return _run_async(read_cluster(access)), access.namespace or DEFAULT_NAMESPACE


def verify(placements: Sequence[Placement], state: ClusterState, profile: str) -> int:
    from kube32_sim.cli.commands.verify import find_mismatches

    if sys.stdout is not None:
        sys.stdout.flush()  # what has been answered need not wait for the trial
    found = _run_async(find_mismatches(placements, state, profile))
    for line in found:
        print_stderr(f"differs: {line}")
    count = len(placements)
    reference = f"kube32-sim's own scheduler (profile {profile}), not a real cluster"
    if found:
        print_stderr(f"kube32-sim: {len(found)} of {count} pods differ from the preview; checked against {reference}")
        return 1
    pods = "the pod matches" if count == 1 else f"all {count} pods match"
    print_stderr(f"verified against {reference}: {pods} the preview; no kubelets were run")
    return 0


def _run_async(work: Coroutine[Any, Any, Any]) -> Any:
    import asyncio  # takes a while, and a replay needs none

    return asyncio.run(work)


def _progress(total: int, what: str) -> AbstractContextManager[Callable[[int], None]]:
    from kube32_sim.cli.progress import progress_bar

    return progress_bar(total, what)


def is_analysis(parsed: argparse.Namespace) -> bool:
    return parsed.explain is not None or parsed.how_many or bool(parsed.count) or bool(parsed.survive)


def check_analysis_options(parsed: argparse.Namespace) -> None:
    """Raises OptionError where options do not go together."""
    given = {
        "--explain": parsed.explain is not None,
        "--how-many": parsed.how_many,
        "--survive": bool(parsed.survive),
        "--count": bool(parsed.count),
    }
    first = next(option for option, there in given.items() if there)
    if parsed.operations:
        raise OptionError(f"{first} does not go with --operations: a replay says itself what happens")
    if parsed.verify:
        raise OptionError(f"--verify does not go with {first}: it compares where pods go, and none is created here")
    for option in ("--how-many", "--survive", "--count"):
        if given["--explain"] and given[option]:
            raise OptionError(f"{option} does not go with --explain: that is about one pod")
    if given["--count"] and not given["--how-many"]:
        raise OptionError("--count goes with --how-many only")
    names = [name for name, _ in parsed.count]
    for name in dict.fromkeys(names):
        if names.count(name) > 1:
            raise OptionError(f"--count: {name} is given more than once")
    if given["--explain"] and not parsed.explain.strip("/"):
        raise OptionError("--explain: which pod? NAME or NAMESPACE/NAME")
    if not given["--explain"] and not parsed.filename:
        raise OptionError(f"{first}: of what? -f names manifests")
    if parsed.nodes == "-" and "-" in parsed.filename:
        raise OptionError("-f - and --nodes -: only one of them can be read from standard input")


def run_analysis(parsed: argparse.Namespace) -> int:
    """The exit code: 0 answered, whatever the answer is.  PreviewError where there is none."""
    if parsed.explain is not None:
        return _explain(parsed)
    return _analyze_capacity(parsed) if parsed.how_many else _analyze_node_failure(parsed)


def _print_result(text: str, warnings: Iterable[str]) -> int:

    for warning in dict.fromkeys(warnings):
        print_stderr(f"Warning: {warning}")
    write_output(text)
    return 0


def _profile(parsed: argparse.Namespace) -> str:
    return parsed.profile or "kube32"


# --explain


def _explain(parsed: argparse.Namespace) -> int:
    from kube32_sim.features.preview.changes_printer import render
    from kube32_sim.features.preview.explain import build_explanation

    state, namespace = read_state(parsed)
    namespace = parsed.namespace or namespace
    if parsed.filename:
        state, pod = _find_manifest_pod(parsed, state, namespace)
    else:
        state, pod = _find_pending_pod(parsed.explain, state, namespace)
    found = build_explanation(state, pod, _profile(parsed))
    return _print_result(render(found, parsed.output or "table"), (*state.warnings, *found.warnings))


def _parse_pod_name(text: str, namespace: str) -> tuple[str, str]:
    """(namespace, name) of `NAME`, `NAMESPACE/NAME` and, as kubectl writes it, `pod/NAME`."""
    words = text.split("/")
    if words[0] in ("pod", "pods", "po") and len(words) > 1:
        words = words[1:]
    if len(words) > 2 or not all(words):
        raise PreviewError(f"--explain: {text!r} is no pod's name: NAME, or NAMESPACE/NAME")
    return (words[0], words[1]) if len(words) == 2 else (namespace, words[0])


def _find_manifest_pod(
    parsed: argparse.Namespace, state: ClusterState, namespace: str
) -> tuple[ClusterState, CandidatePod]:
    """(the state with the pods that are placed before, the pod)."""
    from kube32_sim.client.manifests import read_manifests
    from kube32_sim.features.preview.explain import state_after_placing
    from kube32_sim.features.preview.workloads import expand_manifests

    profile = _profile(parsed)
    wanted, state = expand_manifests(
        read_manifests(parsed.filename, namespace), state, upstream=_uses_upstream_controllers(profile)
    )
    place = _find_pod_index(parsed.explain, wanted, namespace)
    return state_after_placing(state, wanted[:place], wanted[place], profile), wanted[place]


def _find_pod_index(text: str, wanted: Sequence[CandidatePod], namespace: str) -> int:
    from kube32_sim.features.preview.placements import format_names

    where, name = _parse_pod_name(text, namespace)
    named = "/" in text.removeprefix("pod/").removeprefix("pods/").removeprefix("po/")
    found = [place for place, pod in enumerate(wanted) if pod.name == name and (pod.namespace == where or not named)]
    if len(found) == 1:
        return found[0]
    if found:
        several = [f"{wanted[place].namespace}/{name}" for place in found]
        raise PreviewError(f"--explain: there are several pods {name}: {', '.join(several)}")
    names = [f"{pod.namespace}/{pod.name}" for pod in wanted]
    raise PreviewError(f"--explain: no pod {text} among those of the manifests: {format_names(names)}")


def _find_pending_pod(text: str, state: ClusterState, namespace: str) -> tuple[ClusterState, CandidatePod]:
    """(the state without the pod, the pod as it was created)."""
    from dataclasses import replace

    from kube32_sim.apis.core.pod.state import is_finished
    from kube32_sim.features.preview.placements import format_names

    where, name = _parse_pod_name(text, namespace)
    pods = {(pod["metadata"].get("namespace", "default"), pod["metadata"]["name"]): pod for pod in state.pods}
    pod = pods.get((where, name))
    if pod is None:
        waiting = [f"{of}/{called}" for (of, called), one in pods.items() if _is_pending(one)]
        there = f"Pending are {format_names(waiting)}" if waiting else "no pod is Pending"
        raise PreviewError(f"--explain: no pod {where}/{name} in the cluster; {there}; -f explains one of manifests")
    if is_finished(pod):
        raise PreviewError(f"--explain: pod {where}/{name} has finished")
    if not _is_pending(pod):
        raise PreviewError(f"--explain: pod {where}/{name} has a node: {pod['spec']['nodeName']}")
    alone = {key: value for key, value in pod.items() if key != "status"}
    alone["metadata"] = {"namespace": where, **pod["metadata"]}
    left = replace(state, pods=[one for one in state.pods if one is not pod])
    return left, CandidatePod(alone, source=f"pod {where}/{name}")


def _is_pending(pod: JsonObject) -> bool:
    from kube32_sim.apis.core.pod.state import is_finished

    return not pod["spec"].get("nodeName") and not is_finished(pod)


# --how-many, --survive


def _analyze_capacity(parsed: argparse.Namespace) -> int:
    from dataclasses import replace

    from kube32_sim.cli.progress import progress_bar
    from kube32_sim.client.manifests import read_manifests
    from kube32_sim.features.preview.capacity import MAX_PODS, CapacityPlanner, group_templates
    from kube32_sim.features.preview.capacity_printer import render
    from kube32_sim.features.preview.node_failure import estimate_resilient_capacity
    from kube32_sim.features.preview.workloads import expand_manifests

    state, namespace = read_state(parsed)
    profile = _profile(parsed)
    manifests = read_manifests(parsed.filename, parsed.namespace or namespace)
    # without the pods that are there none is taken for replaced: all of them stay
    wanted, made = expand_manifests(manifests, replace(state, pods=()), upstream=_uses_upstream_controllers(profile))
    state = replace(made, pods=state.pods)
    templates = group_templates(wanted, dict(parsed.count))
    with progress_bar(MAX_PODS, "pods") as progress:
        filling = CapacityPlanner(state, templates, profile, progress)
        found = filling.result(mix=len(templates) > 1 or bool(parsed.count))
    survival = None
    if parsed.survive:
        with progress_bar(len(filling.rounds) + 1, "numbers") as progress:
            survival = estimate_resilient_capacity(filling, parsed.survive, progress)
    warnings = (*state.warnings, *found.warnings, *(survival.warnings if survival is not None else ()))
    return _print_result(render(profile, found, survival, parsed.output or "table"), warnings)


def _analyze_node_failure(parsed: argparse.Namespace) -> int:
    from kube32_sim.client.manifests import read_manifests
    from kube32_sim.features.preview.capacity_printer import render
    from kube32_sim.features.preview.node_failure import analyze_failures
    from kube32_sim.features.preview.workloads import expand_manifests

    state, namespace = read_state(parsed)
    profile = _profile(parsed)
    manifests = read_manifests(parsed.filename, parsed.namespace or namespace)
    wanted, state = expand_manifests(manifests, state, upstream=_uses_upstream_controllers(profile))
    found = analyze_failures(state, wanted, profile, parsed.survive)
    return _print_result(render(profile, None, found, parsed.output or "table"), (*state.warnings, *found.warnings))
