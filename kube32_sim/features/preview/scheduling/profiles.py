"""Choose the scheduler and the controllers of a preview, and load a cluster into that scheduler for a search."""

from collections.abc import Iterator, Sequence

from kube32_sim.apimachinery.meta import get_name, get_namespaced_name, get_revision
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import asks_for_board_type, reports_free_resources
from kube32_sim.features.preview.results import CandidatePod
from kube32_sim.features.preview.scheduling.dry_run import BoundPod, DryRunScheduler
from kube32_sim.features.preview.scheduling.kestrel_input import load_kestrel
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Warnings
from kube32_sim.options import BASELINE, KubeletRules
from kube32_sim.options.profiles import ProfileChoice, choose_profile
from kube32_sim.scheduler.algorithms import create_algorithm
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from kube32_sim.scheduler.kestrel.translation.objects import get_binding_sort_key
from kube32_sim.scheduler.kube32.algorithm import Kube32Algorithm
from kube32_sim.scheduler.kubernetes.algorithm import KubernetesAlgorithm


def create_dry_run(
    state: ClusterState, profile: str, candidates: Sequence[CandidatePod], *, strict: bool = False
) -> DryRunScheduler:
    """Load a state for placing the `candidates` pods. Raise PreviewError for what Kestrel does not support."""
    if profile == KestrelAlgorithm.name:
        return load_kestrel(state, candidates)
    algorithm = create_algorithm(profile, state.scheduler_config, state.firmware)
    cache = algorithm.cache
    for kind in algorithm.model.related_kinds.values():
        for obj in state.objects.get(kind, ()):
            cache.put_object(kind, obj)
    for node in state.nodes:
        cache.put_node(node, get_revision(node))
    for pod in state.pods:
        cache.put_pod(pod, get_revision(pod))

    def list_existing() -> Iterator[BoundPod]:
        for pod in sorted({get_namespaced_name(pod): pod for pod in state.pods}.values(), key=get_binding_sort_key):
            if pod["spec"].get("nodeName") and (entry := cache.get_assigned_pod(get_namespaced_name(pod))):
                yield BoundPod(pod, pod["spec"]["nodeName"], entry)

    nodes = {get_name(node): node for node in state.nodes}
    rules = KubeletRules(loads_modules=strict, firmware=state.firmware)
    return DryRunScheduler(algorithm, Warnings(), list_existing, nodes, rules=rules)


def choose_preview_profile(state: ClusterState, scheduler: str) -> ProfileChoice:
    """Return the system and the scheduler that a preview's `--profile` selects for a cluster.

    A simulator's own scheduler keeps the cluster's system, and so does Kestrel, which has no controllers of its own.
    Any other scheduler brings its own system.
    """
    if state.server_profile and scheduler == state.server_profile.scheduler:
        return state.server_profile
    if scheduler == KestrelAlgorithm.name:
        return choose_profile(state.server_system or detect_profile(state.nodes)[0], scheduler)
    return choose_profile(scheduler)


def detect_profile(nodes: Sequence[JsonObject]) -> tuple[str, str]:
    """Return a scheduler profile and the reason for it: kube32 if any node is a board, or else kubernetes."""
    if any(reports_free_resources(node) or asks_for_board_type(node) for node in nodes):
        return Kube32Algorithm.name, "the cluster has kube32 boards"
    return KubernetesAlgorithm.name, "the cluster has no kube32 boards"


def find_strict_conflict(*profiles: ProfileChoice | None, effect: str = "enforces kube32's limits") -> str | None:
    """Return why a preview cannot be strict, or have another `effect`, given its own profile and its server's."""
    lacks_firmware = any(profile and not profile.get_traits(BASELINE).has_firmware for profile in profiles)
    return f"{effect} and cannot be used with --profile kubernetes" if lacks_firmware else None
