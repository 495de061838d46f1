"""Find what the user should know about a prediction, although it does not make the answer no."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence

from kube32_sim.apimachinery.group_resources import NODES, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_controller_of, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import offload
from kube32_sim.apis.core.node_state import has_simulated_kubelet
from kube32_sim.apis.kube32.modules import get_image, is_stored_on_board
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.boards.hints import collect_hints
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import describe_startup_problem
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.manifests import (
    is_workload,
)
from kube32_sim.features.preview.questions.board_overhead import check_board_overhead
from kube32_sim.features.preview.results import Placement, Workload, WorkloadOutcome
from kube32_sim.features.preview.scheduling.kestrel_input import (
    check_pod_limits,
    check_victim_order,
)
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.kinds import DYNAMIC_ADMISSION_KINDS
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.options import Capability, Traits

_UPSTREAM_KINDS = ("StatefulSet", "ReplicaSet", "HorizontalPodAutoscaler")


def lacks_controller(kind: str, traits: Traits) -> bool:
    """Return whether Kubernetes has a workload controller for a kind, and this control plane does not."""
    if kind == "ReplicationController":
        return Capability.REPLICATION_CONTROLLERS not in traits.capabilities
    return kind in _UPSTREAM_KINDS and not traits.has_upstream_workloads


async def check_kestrel(cluster: ClusterCopy, placements: Sequence[Placement]) -> None:
    """Warn about what Kestrel ignores, and raise PreviewError for what it does not support."""
    state = cluster.state
    # Leave out the DaemonSet pods that their controller has bound itself, because Kestrel never sees them.
    pods = [
        item.pod
        for item in placements
        if "DaemonSet/" not in item.pod.owner or not item.pod.obj["spec"].get("nodeName")
    ]
    scheduler = await offload(create_dry_run, state, cluster.profile.scheduler, pods)
    cluster.warnings.extend(scheduler.warnings)
    cluster.warnings.add(
        Kind.KESTREL_IGNORES,
        (victim.pod for item in placements for victim in item.victims),
        constraint="PodDisruptionBudgets",
    )
    check_victim_order(state, placements, cluster.warnings)
    used = {placement.node for placement in placements}
    nodes = (node for node in state.nodes if node["metadata"]["name"] in used)
    check_pod_limits(nodes, cluster.scheduler.cache, cluster.warnings)


def check_applied_objects(
    cluster: ClusterCopy,
    applied: Sequence[tuple[Manifest, JsonObject]],
    placements: Sequence[Placement],
    updated: Collection[Manifest],
) -> None:
    """Warn about manifests that do less than expected. `updated` are those of existing workloads."""
    pod_counts = Counter(placement.pod.source for placement in placements)
    for manifest, obj in applied:
        name = f"{manifest.kind}/{manifest.name}"
        if lacks_controller(manifest.kind, cluster.traits):
            continue  # The server has warned that kube32 lacks this kind.
        if is_workload(manifest) and not pod_counts[manifest.display_name] and manifest not in updated:
            cluster.warnings.add(Kind.NO_PODS, name, reason=_explain_no_pods(obj))
        elif (
            manifest in updated and cluster.traits.has_upstream_workloads and (reason := find_rollout_hold(obj["spec"]))
        ):
            cluster.warnings.add(Kind.ROLLOUT_HELD, name, setting=reason)
        cluster.warnings.add(Kind.ROUTE_WITHOUT_PODS, _iter_missing_webhook_services(cluster, obj))
        if manifest in updated and manifest.kind != "Pod" and (owner := get_controller_of(obj)):
            cluster.warnings.add(
                Kind.OPERATOR_NOT_RUN, name, caveat=f"{owner.get('kind')}/{owner.get('name')} may undo the change"
            )


def report_skipped_cron_jobs(cluster: ClusterCopy, applied: Iterable[tuple[Manifest, JsonObject]]) -> None:
    for manifest, _ in applied:
        if manifest.kind == "CronJob":
            cluster.warnings.add(
                Kind.NOT_CHECKED,
                f"CronJob/{manifest.name}",
                reason="CronJobs are skipped; to preview one, create a Job manifest from its spec.jobTemplate",
            )


def _iter_missing_webhook_services(cluster: ClusterCopy, obj: JsonObject) -> Iterator[str]:
    """Describe each Service that does not exist, although a webhook of this configuration fails without it."""
    if obj["kind"] not in DYNAMIC_ADMISSION_KINDS or not cluster.state.has_listed("Service"):
        return
    for webhook in obj.get("webhooks") or ():
        if (reference := get_nested(webhook, "clientConfig.service")) and webhook.get("failurePolicy") == "Fail":
            key = f"{reference['namespace']}/{reference['name']}"
            if cluster.store.get(SERVICES, key) is None:
                yield f'the missing Service {key} (admission webhook "{webhook["name"]}")'


def check_placements(cluster: ClusterCopy, placements: Sequence[Placement]) -> None:
    """Warn about the templates and the nodes of the new pods."""
    records = cluster.experiment.log.created.values()
    cluster.warnings.add(
        Kind.OLD_TEMPLATE_SCALED, (record.workload.display_name for record in records if record.is_outdated)
    )
    _check_boards(cluster, placements)
    if cluster.judges_real_modules:
        _check_unseen_modules(cluster, placements)


def find_rollout_hold(spec: JsonObject) -> str:
    """Return the setting that keeps a workload from replacing its pods, or ""."""
    if spec.get("paused"):
        return "spec.paused is true"
    return "the update strategy is OnDelete" if get_nested(spec, "updateStrategy.type") == "OnDelete" else ""


def _explain_no_pods(workload: JsonObject) -> str:
    if workload["kind"] == "Pod":
        return "a controller deletes it, because it is one replica too many or its owner does not exist"
    spec = workload["spec"]
    for field, value in (("replicas", 0), ("parallelism", 0), ("completions", 0), ("paused", True), ("suspend", True)):
        if spec.get(field) == value:
            return f"spec.{field} is {str(value).lower()}"
    return (
        "no node matches its nodeSelector and tolerations"
        if workload["kind"] == "DaemonSet"
        else "its controller asks for none"
    )


def check_unready_pods(cluster: ClusterCopy, outcomes: Iterable[WorkloadOutcome]) -> None:
    for outcome in outcomes:
        if outcome.stuck:
            nodes = _list_blocking_nodes(cluster, outcome.workload)
            cluster.warnings.add(Kind.ROLLOUT_WAITS_FOR_NODE, nodes, workload=outcome.name)
        unready = [pod["metadata"]["name"] for pod in outcome.kept if describe_startup_problem(pod)]
        cluster.warnings.add(Kind.UNREADY_PODS_KEPT, unready, workload=outcome.name)


def _list_blocking_nodes(cluster: ClusterCopy, workload: Workload) -> list[str]:
    """Return the nodes on which a pod of a workload stays Terminating, because no kubelet can stop it."""
    store = cluster.store
    nodes = []
    for node in sorted(cluster.loaded.down_nodes):
        pods = store.list_by_field(PODS, "spec.nodeName", node)
        if any(pod.deleting and find_workload(store, pod.get_object()) == workload for pod in pods):
            nodes.append(node)
    return nodes


def _check_boards(cluster: ClusterCopy, placements: Sequence[Placement]) -> None:
    store = cluster.store

    def pods_on(node: str) -> Iterator[JsonObject]:
        return (stored.get_object() for stored in store.list_by_field(PODS, "spec.nodeName", node))

    def get_node(name: str) -> JsonObject | None:
        return cluster.registry.lookup.get(NODES, "", name)

    stuck = [item.pod.obj for item in placements if not item.would_run]
    started = [(item.node, item.final_pod) for item in placements if item.would_run]
    from_server = {warning.get_field("text") for warning in cluster.warnings if warning.kind is Kind.SERVER}
    state = cluster.state
    traits = state.server_profile.get_traits(state.firmware) if state.server_profile else state.firmware.traits
    for hint in collect_hints(state.nodes, stuck, state.firmware, traits=traits, scheduler=cluster.profile.scheduler):
        if hint not in from_server:
            cluster.warnings.add(Kind.TOO_LARGE_FOR_BOARDS, map(get_namespaced_name, stuck), hint=hint)
    if not cluster.is_strict and not state.firmware.sets_overhead:
        check_board_overhead(started, get_node, pods_on, cluster.warnings)


def _check_unseen_modules(cluster: ClusterCopy, placements: Sequence[Placement]) -> None:
    """Warn about the pods that run only if a real board has their module on its card or in its blob store."""
    has_blobs = cluster.state.firmware.board.has_module_stores
    for item in placements:
        image = get_image(item.pod.obj)
        if not item.would_run or not is_stored_on_board(image, has_blobs=has_blobs):
            continue
        node = cluster.registry.lookup.get(NODES, "", item.node)
        if node is not None and not has_simulated_kubelet(node):
            assumption = f"the board has the module {image}, although a preview cannot see its card or flash"
            if "sd/" in image and CARD_RESOURCE not in (get_nested(node, "status.capacity") or ()):
                assumption = f"the board has the module {image}, although its Node reports no SD card"
            cluster.warnings.add(Kind.START_ASSUMED, item.pod.workload.display_name, assumption=assumption)
