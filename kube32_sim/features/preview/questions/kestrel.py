"""Preview new standalone pods without starting a simulation, if nothing but admission and the scheduler affects them.

This takes milliseconds instead of a second. It uses the API server's own plugins, and leaves everything unusual,
including every error, to the simulation.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import count

from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.leniency import run_validation
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.strategy import ObjectReader, WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.validation.meta import validate_metadata
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.sim.annotations import EXIT_CODE, READY_AFTER_SECONDS, RUN_SECONDS
from kube32_sim.apiserver.admission.plugins import AdmissionConfig, build_chain
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.questions.apply.board_warnings import collect_board_warnings
from kube32_sim.features.preview.results import CandidatePod, Prediction, PreviewError
from kube32_sim.features.preview.scheduling.placer import PodPlacer, place_all
from kube32_sim.features.preview.scheduling.profiles import DEFAULT_PROFILE, select_cluster_profile
from kube32_sim.features.preview.source.decoding import POD, decode_strictly, select_pod_strategy, strip_server_fields
from kube32_sim.features.preview.source.kinds import CLUSTER_SCOPED_KINDS, DYNAMIC_ADMISSION_KINDS, SCHEDULING_KINDS
from kube32_sim.features.preview.source.references import iter_references
from kube32_sim.features.preview.source.server_options import INHERITED_OPTIONS
from kube32_sim.features.preview.source.state import ClusterState, get_object_key
from kube32_sim.kubelet.images import check_image_name
from kube32_sim.kubelet.runtime import commands
from kube32_sim.scheduler.cache import needs_scheduling
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm

_KINDS_BY_RESOURCE = {group_resource: kind for kind, group_resource in SCHEDULING_KINDS.items()}
_SIMULATED_ANNOTATIONS = ("helm.sh/hook", "argocd.argoproj.io/hook", "sim.kube32.io/")
_SCRIPT_HANDLERS = ("startupProbe", "readinessProbe", "livenessProbe", "lifecycle.postStart")
_SIMULATED_FIELDS = ("nodeName", "resourceClaims")


class _StateReader(ObjectReader):
    """An `ObjectReader` over the objects of a `ClusterState`."""

    def __init__(self, state: ClusterState) -> None:
        self._state = state

    def get(self, group_resource: GroupResource, namespace: str, name: str) -> JsonObject | None:
        return self._state.index_objects(_KINDS_BY_RESOURCE.get(group_resource, "")).get((namespace, name))

    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[JsonObject]:
        objects = self._state.index_objects(_KINDS_BY_RESOURCE.get(group_resource, ""))
        return [objects[key] for key in sorted(objects) if namespace in ("", key[0])]


def are_standalone_pods(manifests: Sequence[Manifest], profile: str) -> bool:
    """Return whether the manifests are one pod or, because Kestrel is defined on a sequence of pods, several for it."""
    if len(manifests) != 1 and profile != KestrelAlgorithm.name:
        return False
    return bool(manifests) and all((manifest.api_version, manifest.kind) == ("v1", "Pod") for manifest in manifests)


def admit_pods(
    manifests: Sequence[Manifest], state: ClusterState, profile: str, config: AdmissionConfig | None = None
) -> list[CandidatePod] | None:
    """Return the manifests' pods as the API server would store them, or None if they need a simulation.

    `state.pods` need only include the pending pods and those whose names may collide with the new ones.
    """
    if not are_standalone_pods(manifests, profile):
        return None
    if not state.server_options.keys().isdisjoint(INHERITED_OPTIONS):
        return None
    if any(state.objects.get(kind) for kind in (*DYNAMIC_ADMISSION_KINDS, "ContainerBehavior")):
        return None
    if any(needs_scheduling(pod, schedules_all_pods=True) or is_terminating(pod) for pod in state.pods):
        return None
    lenient = select_cluster_profile(state, profile) == DEFAULT_PROFILE
    # ServiceAccount admission changes nothing that the scheduler reads.
    config = config or AdmissionConfig(board_annotations=lenient)
    config = replace(config, plugins=config.plugins - {"ServiceAccount"})
    names = set(map(get_object_key, state.pods))
    pods = []
    for manifest in manifests:
        try:
            pod = _admit(manifest, state, names, config, lenient=lenient)
        except (ApiError, PreviewError):
            return None
        # Kestrel places a sequence of pods without running them.
        if pod is None or (len(manifests) == 1 and may_fail_at_runtime(pod)):
            return None
        names.add(get_object_key(pod))
        pods.append(CandidatePod(pod, source=manifest.display_name))
    return pods


def _admit(
    manifest: Manifest, state: ClusterState, names: set[tuple[str, str]], config: AdmissionConfig, *, lenient: bool
) -> JsonObject | None:
    namespace = manifest.namespace
    warnings = list(manifest.warnings)
    pod = decode_strictly(replace(manifest, obj=strip_server_fields(manifest)), POD, warnings, lenient=lenient)
    metadata = pod["metadata"]
    metadata["namespace"] = namespace
    if not metadata.get("name"):
        generated = (f"{metadata['generateName']}{number}" for number in count())
        metadata["name"] = next(name for name in generated if (namespace, name) not in names)
    has_quota = any(key[0] == namespace for key in state.index_objects("ResourceQuota"))
    if warnings or has_quota or get_object_key(pod) in names or _needs_simulation(pod):
        return None
    if not _has_references(pod, state, lenient=lenient):
        return None

    if namespace == "default":  # It exists even if a file omits it.
        config = replace(config, require_namespace=False)
    strategy = select_pod_strategy(lenient)
    plugins = build_chain(POD, "create", "", config)
    context = WriteContext(POD, namespace, metadata["name"], now="", cluster=_StateReader(state))
    strategy.set_defaults(pod)
    plugins.mutate(pod, None, context)
    strategy.prepare_create(pod, context)
    if run_validation(lambda: validate_metadata(metadata, POD) + strategy.validate(pod, context), lenient):
        return None
    plugins.validate(pod, None, context)
    return pod


def _needs_simulation(pod: JsonObject) -> bool:
    spec = pod.get("spec") or {}
    containers = (*(spec.get("initContainers") or ()), *(spec.get("containers") or ()))
    return (
        any(key.startswith(_SIMULATED_ANNOTATIONS) for key in get_annotations(pod))
        or any(check_image_name(container.get("image", "")) for container in containers)
        or any(spec.get(field) for field in _SIMULATED_FIELDS)
        or any("ephemeral" in volume or "persistentVolumeClaim" in volume for volume in spec.get("volumes") or ())
    )


def _has_references(pod: JsonObject, state: ClusterState, *, lenient: bool) -> bool:
    """Return whether the objects that a pod needs exist, with the keys that it reads."""
    spec = pod.get("spec") or {}
    if lenient:  # kube32's kubelets do not wait for the sources of volumes.
        spec = {**spec, "volumes": []}
    for reference in iter_references(spec):
        if reference.kind == "PriorityClass":  # Admission checks it, and knows the built-in ones.
            continue
        namespace = "" if reference.kind in CLUSTER_SCOPED_KINDS else pod["metadata"]["namespace"]
        obj = state.index_objects(reference.kind).get((namespace, reference.name))
        if obj is None or not all(key in (obj.get("data") or ()) for key in reference.keys):
            return False
    return True


def may_fail_at_runtime(pod: JsonObject) -> bool:
    """Return whether an annotation or a script, rather than the defaults, may decide what a pod's containers do."""
    if not get_annotations(pod).keys().isdisjoint((EXIT_CODE, RUN_SECONDS, READY_AFTER_SECONDS)):
        return True
    spec = pod["spec"]
    for container in (*(spec.get("initContainers") or ()), *spec["containers"]):
        if any(get_nested(container, f"{handler}.exec") for handler in _SCRIPT_HANDLERS):
            return True
        command = commands.find_command(container)
        if command is not None and not commands.find_program_obstacle(container, command[0]):
            return True
    return False


def place_pods(
    placer: PodPlacer,
    pods: Sequence[CandidatePod],
    state: ClusterState,
    *,
    details: bool,
    limit: int = 0,
    progress: Callable[[int], object] = int,
) -> Prediction | None:
    """Place admitted pods. Return None if kube-scheduler would preempt, because controllers then react.

    The exception is a pod that names a controller, which a simulation would delete as one replica too many.
    """
    scheduler = placer.scheduler
    preempts = scheduler.is_upstream and scheduler.algorithm.decide(scheduler.get_spec(pods[0].obj)).victims
    if preempts and get_controller_ref(pods[0].obj) is None:
        return None
    placements = place_all(placer, pods, details=details, limit=limit, progress=progress)
    admission = scheduler.admission
    warnings = [*state.warnings, *placer.warnings]
    warnings += collect_board_warnings(state, placements, admission.get_node, admission.pods_on)
    if preempts:
        warnings.append(f"{pods[0].source}: the pod has an owner, so the reactions of controllers are not simulated")
    return Prediction(placements, warnings=warnings, unstarted=placer.rejected)
