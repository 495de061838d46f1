"""Pass the pods of a Kestrel preview through the API server's admission plugins.

Every error is left to the copy of the cluster. So is input that Kestrel does not model, and input about which the copy
could have more to say, because this shortcut must give the same warnings.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import count

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.leniency import run_validation
from kube32_sim.apimachinery.meta import get_annotations, get_conditions, get_labels, get_namespace_and_name, get_nested
from kube32_sim.apimachinery.strategy import ObjectReader, WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.validation.meta import validate_metadata
from kube32_sim.apis.core.node_state import BOARD_LABEL, reports_free_resources
from kube32_sim.apis.core.pod.state import is_finished, is_ready, is_terminating
from kube32_sim.apis.core.taints import NO_EXECUTE, REMOVAL_TAINTS
from kube32_sim.apis.kube32.memory import read_linear_memory
from kube32_sim.apis.kube32.modules import find_module_source, get_image
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.apiserver.admission.plugins import AdmissionConfig, build_chain
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.cluster_copy.admission import list_restricting_annotations
from kube32_sim.features.preview.results import CandidatePod, PreviewError
from kube32_sim.features.preview.scheduling.profiles import choose_preview_profile
from kube32_sim.features.preview.source.decoding import POD, decode_strictly, select_pod_strategy, strip_server_fields
from kube32_sim.features.preview.source.kinds import CLUSTER_SCOPED_KINDS, DYNAMIC_ADMISSION_KINDS, SCHEDULING_KINDS
from kube32_sim.features.preview.source.references import iter_references
from kube32_sim.features.preview.source.server_options import INHERITED_OPTIONS
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.kubelet.linux.images import check_image_name
from kube32_sim.kubelet.linux.start_checks.cgroups import SAFE_MEMORY_LIMIT, check_limits, get_limit
from kube32_sim.kubelet.linux.start_checks.process import check_strings
from kube32_sim.kubelet.linux.start_checks.sandbox import check_sandbox
from kube32_sim.kubelet.runtime.stock_images import find_stock_image
from kube32_sim.scheduler.cache import needs_scheduling
from kube32_sim.scheduler.kestrel.algorithm import KestrelAlgorithm
from kube32_sim.scheduler.kestrel.translation.affinity import get_namespace
from kube32_sim.scheduler.kestrel.translation.resources import iter_requests
from kube32_sim.scheduler.kestrel.translation.unsupported import describe_preferences, list_preferences
from kube32_sim.scheduler.kube32.model import HARDWARE_PREFIXES, get_container_memory

_KINDS_BY_RESOURCE = {group_resource: kind for kind, group_resource in SCHEDULING_KINDS.items()}
_HEALTH_TAINTS = ("node.kubernetes.io/", *REMOVAL_TAINTS)
_SIMULATED_ANNOTATIONS = ("helm.sh/hook", "argocd.argoproj.io/hook", "sim.kube32.io/", "kube32.io/")
_PLACEHOLDER_UID = "00000000-0000-0000-0000-000000000000"  # Its length counts in the name of a pod's log directory.
_SIMULATED_FIELDS = (
    "activeDeadlineSeconds",
    "imagePullSecrets",
    "initContainers",
    "nodeName",
    "readinessGates",
    "resourceClaims",
    "securityContext",
)
# Other fields of a container, such as its command, probes and mounts, can make it fail when it runs.
_PLAIN_CONTAINER_FIELDS = frozenset(
    (
        *("env", "envFrom", "image", "imagePullPolicy", "name", "ports", "resources"),
        *("terminationMessagePath", "terminationMessagePolicy"),
    )
)


class _StateReader(ObjectReader):
    """An `ObjectReader` over the objects of a `ClusterState`."""

    def __init__(self, state: ClusterState) -> None:
        self._state = state

    def get(self, group_resource: GroupResource, namespace: str, name: str) -> JsonObject | None:
        return self._state.index_objects(_KINDS_BY_RESOURCE.get(group_resource, "")).get((namespace, name))

    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[JsonObject]:
        objects = self._state.index_objects(_KINDS_BY_RESOURCE.get(group_resource, ""))
        return [objects[key] for key in sorted(objects) if namespace in ("", key[0])]


def is_kestrel_preview(manifests: Sequence[Manifest], profile: str) -> bool:
    """Return whether the manifests are a sequence of pods for Kestrel."""
    kinds = {(manifest.api_version, manifest.kind) for manifest in manifests}
    return profile == KestrelAlgorithm.name and kinds == {("v1", "Pod")}


def admit_pods(
    manifests: Sequence[Manifest], state: ClusterState, config: AdmissionConfig | None = None
) -> list[CandidatePod] | None:
    """Return the pods as the API server would store them, or None if they need the copy of the cluster.

    The server's warnings about them are added to `state.warnings`.
    """
    if not state.server_options.keys().isdisjoint(INHERITED_OPTIONS):
        return None
    if any(state.objects.get(kind) for kind in (*DYNAMIC_ADMISSION_KINDS, "ContainerBehavior", "CronJob")):
        return None
    if any(map(list_restricting_annotations, state.objects.get("Namespace", ()))):
        return None
    if any(needs_scheduling(pod, schedules_all_pods=True) or is_terminating(pod) for pod in state.pods):
        return None
    if any(map(_is_failing, state.pods)) or any(map(_is_unusual_node, state.nodes)):
        return None
    lenient = not choose_preview_profile(state, KestrelAlgorithm.name).is_upstream
    if not lenient and any(map(reports_free_resources, state.nodes)):  # Upstream's controllers taint a full board.
        return None
    # Admit the pods without the ServiceAccount plugin, because it changes nothing that the scheduler reads.
    config = config or AdmissionConfig(board_annotations=lenient)
    config = replace(config, plugins=config.plugins - {"ServiceAccount"})
    names = set(map(get_namespace_and_name, state.pods))
    pods = []
    for manifest in manifests:
        try:
            pod = _admit(manifest, state, names, config, lenient=lenient)
        except (ApiError, PreviewError):
            return None
        if pod is None:
            return None
        names.add(get_namespace_and_name(pod))
        pods.append(CandidatePod(pod, source=manifest.display_name))
    if any(_exceeds_request(pod.obj) for pod in pods) and any(BOARD_LABEL in get_labels(node) for node in state.nodes):
        return None
    return pods


def _is_failing(pod: JsonObject) -> bool:
    """Return whether an existing pod has started without becoming ready, which can cast doubt on a new one."""
    return bool(get_nested(pod, "status.containerStatuses")) and not is_ready(pod) and not is_finished(pod)


def _is_unusual_node(node: JsonObject) -> bool:
    """Return whether a node is unhealthy or about to lose its pods, which may then need the room of the new ones."""
    spec = node.get("spec") or {}
    return (
        bool(spec.get("unschedulable"))
        or is_terminating(node)
        or FAULT in get_annotations(node)
        # Every condition but Ready names a problem.
        or any((item.get("type") == "Ready") != (item.get("status") == "True") for item in get_conditions(node))
        or any(
            taint.get("effect") == NO_EXECUTE or taint["key"].startswith(_HEALTH_TAINTS)
            for taint in spec.get("taints") or ()
        )
    )


def is_behind_service(pod: JsonObject, state: ClusterState) -> bool:
    """Return whether a Service selects a pod. Only the copy of the cluster follows a Service's endpoints."""
    selectors = (
        get_nested(service, "spec.selector")
        for (namespace, _), service in state.index_objects("Service").items()
        if namespace == get_namespace(pod)
    )
    return any(selector and selector.items() <= get_labels(pod).items() for selector in selectors)


def may_not_start_on_linux(pod: JsonObject) -> bool:
    """Return whether a Linux node's start checks could reject a pod, or would have to assume something about it."""
    with_uid = {**pod, "metadata": {**pod["metadata"], "uid": _PLACEHOLDER_UID}}
    findings = list(check_sandbox(with_uid, node={}, runtime_class=None))
    return bool(findings) or any(map(_may_fail_start_checks, pod["spec"]["containers"]))


def _may_fail_start_checks(container: JsonObject) -> bool:
    """Return whether `check_container` could report anything about one of the `_PLAIN_CONTAINER_FIELDS`."""
    memory = get_limit(container, "memory")
    variables = container.get("env") or ()
    return bool(
        check_limits(memory=memory, cpus=get_limit(container, "cpu"))
        or 0 < memory < SAFE_MEMORY_LIMIT
        or container["imagePullPolicy"] == "Never"
        or container["terminationMessagePath"] != "/dev/termination-log"
        # Only a kubelet resolves the values that come from elsewhere.
        or container.get("envFrom")
        or any(map(_may_get_invalid_value, variables))
        or any(check_strings(["entrypoint"], {variable["name"]: variable.get("value", "") for variable in variables}))
    )


def _may_get_invalid_value(variable: JsonObject) -> bool:
    """Return whether resolving a variable could fail, or give a value that no process can have."""
    source = variable.get("valueFrom") or {}
    if field := source.get("fieldRef"):
        # Validation keeps the pod's other fields short, and free of null bytes.
        return "annotations" in field["fieldPath"]
    return bool(source) or "$(" in variable.get("value", "")  # References can make a value too long.


def _exceeds_request(pod: JsonObject) -> bool:
    """Return whether a board would give a pod more memory than Kestrel counts: its limit, or a default."""
    containers = pod["spec"]["containers"]
    needed, _ = read_linear_memory(containers)
    return needed > sum(get_container_memory(container).get("memory", 0) for container in containers)


def _admit(
    manifest: Manifest, state: ClusterState, names: set[tuple[str, str]], config: AdmissionConfig, *, lenient: bool
) -> JsonObject | None:
    namespace = manifest.namespace
    warnings = Warnings()
    pod = decode_strictly(replace(manifest, obj=strip_server_fields(manifest)), POD, warnings, lenient=lenient)
    metadata = pod["metadata"]
    metadata["namespace"] = namespace
    if not metadata.get("name"):
        generated = (f"{metadata['generateName']}{number}" for number in count())
        metadata["name"] = next(name for name in generated if (namespace, name) not in names)
    has_quota = any(key[0] == namespace for key in state.index_objects("ResourceQuota"))
    if (
        manifest.warnings
        or any(warnings)
        or has_quota
        or get_namespace_and_name(pod) in names
        or _needs_simulation(pod)
        or is_behind_service(pod, state)
    ):
        return None
    if not _has_references(pod, state, lenient=lenient):
        return None

    # The namespace `default` exists in every cluster, even if an export omits it.
    if namespace == "default":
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
    texts = [
        text for collect in (strategy.get_warnings, *plugins.policy_warnings) for text in collect(pod, None, context)
    ]
    texts += describe_preferences(list_preferences(pod["spec"]))
    if lenient:
        # A late import saves about 300 ms for previews of files.
        from kube32_sim.features.strict.field_warnings import FieldCheck, format_warnings
        from kube32_sim.features.strict.ignored_fields import WarningRules
        from kube32_sim.features.strict.warnings import add_board_warning

        if len(pod["spec"]["containers"]) > 1:  # A board runs only the first.
            return None
        # Only the copy can tell whether a board could load a module that is not built in.
        if get_image(pod).startswith("wasm://") and find_module_source(pod).kind != "embedded":
            return None
        check = FieldCheck(state.nodes, strict=state.is_strict, scheduler=KestrelAlgorithm.name)
        group = get_nested(manifest.obj, "spec.schedulingGroup")
        texts += format_warnings(check.describe_fields(POD.group_resource, pod, scheduling_group=group))
        rules = WarningRules(KestrelAlgorithm, strict=state.is_strict)
        texts = add_board_warning(texts, "create", POD, manifest.obj, pod, blobs=None, rules=rules)
    for text in texts:
        state.warnings.add(Kind.SERVER, f"Pod/{manifest.name}", text=text)
    return pod


def _needs_simulation(pod: JsonObject) -> bool:
    spec = pod.get("spec") or {}
    containers = spec.get("containers") or ()
    return (
        any(key.startswith(_SIMULATED_ANNOTATIONS) for key in get_annotations(pod))
        or any(check_image_name(container.get("image", "")) for container in containers)
        # The default command of an image such as busybox is a shell, which exits at once.
        or any(find_stock_image(container.get("image", "")) for container in containers)
        # The copy warns about a pod that is meant to finish, but whose containers never would.
        or spec.get("restartPolicy") in ("Never", "OnFailure")
        or any(container.keys() - _PLAIN_CONTAINER_FIELDS for container in containers)
        or bool(pod["metadata"].get("ownerReferences"))
        # Only a board's kubelet can tell whether a particular pin or bus is free.
        or any(name.startswith(HARDWARE_PREFIXES) for _, name, _ in iter_requests(spec))
        or any(spec.get(field) for field in _SIMULATED_FIELDS)
        or any("ephemeral" in volume or "persistentVolumeClaim" in volume for volume in spec.get("volumes") or ())
    )


def _has_references(pod: JsonObject, state: ClusterState, *, lenient: bool) -> bool:
    """Return whether the objects that a pod needs exist, with the keys that it reads."""
    spec = pod.get("spec") or {}
    # Ignore the objects that volumes refer to under the `kube32` profile, whose kubelets start a pod without them.
    if lenient:
        spec = {**spec, "volumes": []}
    for reference in iter_references(spec):
        # Leave PriorityClasses to the admission plugin, which also knows the built-in ones that an export may lack.
        if reference.kind == "PriorityClass":
            continue
        namespace = "" if reference.kind in CLUSTER_SCOPED_KINDS else pod["metadata"]["namespace"]
        obj = state.index_objects(reference.kind).get((namespace, reference.name))
        if obj is None or not all(key in (obj.get("data") or ()) for key in reference.keys):
            return False
    return True
