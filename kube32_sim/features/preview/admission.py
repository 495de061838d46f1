"""Run the admission plugins that affect whether and where a previewed pod can run."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.quantity import Quantity, add, parse, subtract
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.quota_usage import (
    PODS,
    compute_scoped_usage,
    compute_total_usage,
    find_group_resource,
    get_usage_summarizer,
    parse_hard_limits,
)
from kube32_sim.apiserver.admission.plugins import (
    AdmissionConfig,
    limit_ranger,
    pod_security,
    priority,
    quota,
    runtime_class,
    tolerations,
)
from kube32_sim.features.preview.kinds import OTHER_KINDS
from kube32_sim.features.preview.objects import (
    POD,
    PRIORITY_CLASS,
    build_write_context,
    prepare_and_validate,
    select_pod_strategy,
)
from kube32_sim.features.preview.placements import ClusterState, PreviewError

_CONFIG = AdmissionConfig()
SYSTEM_PRIORITY_CLASSES = (("system-cluster-critical", 2_000_000_000), ("system-node-critical", 2_000_001_000))


class StateObjectReader(ObjectReader):
    """An `ObjectReader` over the objects of a `ClusterState` that admission reads."""

    def __init__(self, state: ClusterState) -> None:
        self._objects = {
            priority.PRIORITY_CLASSES: {("", _get_name(item)): item for item in state.priority_classes},
            limit_ranger.LIMIT_RANGES: {(_get_namespace(item), _get_name(item)): item for item in state.limit_ranges},
            OTHER_KINDS["RuntimeClass"]: state.index_objects("RuntimeClass"),
        }

    def get(self, group_resource: GroupResource, namespace: str, name: str) -> JsonObject | None:
        return self._objects.get(group_resource, {}).get((namespace, name))

    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[JsonObject]:
        objects = sorted(self._objects.get(group_resource, {}).items(), key=lambda item: item[0])
        return [obj for (obj_namespace, _), obj in objects if namespace in ("", obj_namespace)]


class QuotaLedger(StateObjectReader):
    """A tracker of ResourceQuota usage that checks new pods against quotas and Pod Security."""

    def __init__(self, state: ClusterState) -> None:
        self._objects = {quota.QUOTAS: {}, OTHER_KINDS["Namespace"]: state.index_objects("Namespace")}
        self._restricted = find_restricted_namespaces(state)
        for key, obj in state.index_objects("ResourceQuota").items():
            hard = {
                name: limit.text for name, limit in parse_hard_limits(obj).items() if find_group_resource(name) == PODS
            }
            spec, pods = obj.get("spec") or {}, (pod for pod in state.pods if _get_namespace(pod) == key[0])
            usages = map(get_usage_summarizer(PODS), pods)
            used = {name: amount.text for name, amount in compute_total_usage(spec, hard, PODS, usages).items()}
            if state.namespaces is None and key[0] not in map(_get_namespace, (*state.pods, *state.replaced)):
                reported = (obj.get("status") or {}).get("used") or {}  # A file may omit the pods.
                used = {name: reported.get(name, amount) for name, amount in used.items()}
            self._objects[quota.QUOTAS][key] = {**obj, "spec": spec, "status": {"hard": hard, "used": used}}

    def charge(self, pod: JsonObject) -> str:
        """Admit a new pod and add its usage to the quotas of its namespace.

        Return "" on success, or the error message if Pod Security or a ResourceQuota denies the pod.
        """
        if _get_namespace(pod) in self._restricted:
            context = build_write_context(pod, POD, self)
            try:
                pod_security.validate(pod, context)
                quota.check(pod, None, context, by_status=True)
            except ApiError as error:
                return error.message
            self._adjust_usage(pod, add)
        return ""

    def release(self, pod: JsonObject) -> None:
        self._adjust_usage(pod, subtract)

    def _adjust_usage(self, pod: JsonObject, combine: Callable[[Quantity, Quantity], Quantity]) -> None:
        for obj in self.list(quota.QUOTAS, _get_namespace(pod)):
            used = obj["status"]["used"]
            for name, amount in compute_scoped_usage(obj["spec"], used, PODS, pod).items():
                used[name] = combine(parse(used[name]), amount).text


def find_restricted_namespaces(state: ClusterState) -> set[str]:
    """Return the namespaces in which a ResourceQuota or Pod Security can deny a pod."""
    return {namespace for namespace, _ in state.index_objects("ResourceQuota")} | {
        _get_name(obj)
        for obj in state.objects.get("Namespace", ())
        if "pod-security.kubernetes.io/enforce" in (obj["metadata"].get("labels") or ())
    }


def _get_name(obj: JsonObject) -> str:
    return str(obj["metadata"]["name"])


def _get_namespace(obj: JsonObject) -> str:
    return str(obj["metadata"].get("namespace", ""))


def with_system_priority_classes(state: ClusterState) -> ClusterState:
    existing = {_get_name(item) for item in state.priority_classes}
    added = [
        {"metadata": {"name": name}, "value": value} for name, value in SYSTEM_PRIORITY_CLASSES if name not in existing
    ]
    return replace(state, priority_classes=[*state.priority_classes, *added])


def with_node(state: ClusterState, obj: JsonObject) -> ClusterState:
    """Return the state with a node added, unless a node with that name already exists."""
    exists = any(_get_name(item) == _get_name(obj) for item in state.nodes)
    return state if exists else replace(state, nodes=[*state.nodes, obj])


def with_limit_range(state: ClusterState, obj: JsonObject) -> ClusterState:
    key = (_get_namespace(obj), _get_name(obj))
    others = [item for item in state.limit_ranges if (_get_namespace(item), _get_name(item)) != key]
    return replace(state, limit_ranges=[*others, obj])


def with_priority_class(state: ClusterState, obj: JsonObject, title: str) -> ClusterState:
    """Return the state with a PriorityClass added or replaced. `title` prefixes error messages.

    Raises:
        PreviewError: The class is a second global default or changes an immutable field.
    """
    cluster, name = StateObjectReader(state), _get_name(obj)
    existing = cluster.get(priority.PRIORITY_CLASSES, "", name)
    context = build_write_context(obj, PRIORITY_CLASS, cluster)
    if existing is not None:
        old = dict(existing)
        PRIORITY_CLASS.strategy.set_defaults(old)
        if field_errors := PRIORITY_CLASS.strategy.validate_update(obj, old, context):
            raise PreviewError("\n".join(f"{title}: {field_error}" for field_error in field_errors))
    try:
        priority.validate(obj, context)
    except ApiError as error:
        raise PreviewError(f"{title}: {error}") from None
    others = [item for item in state.priority_classes if _get_name(item) != name]
    return replace(state, priority_classes=[*others, obj])


def admit(pod: JsonObject, cluster: StateObjectReader, title: str, *, lenient: bool = True) -> None:
    """Apply defaults and admission to a pod in place. Raise PreviewError if the pod is rejected."""
    select_pod_strategy(lenient).set_defaults(pod)
    context = build_write_context(pod, POD, cluster)
    try:
        for mutate in (limit_ranger.mutate, priority.mutate, tolerations.mutate):
            mutate("create", pod, None, context, _CONFIG)
        if cluster.list(OTHER_KINDS["RuntimeClass"]):  # A state file may omit the kind.
            runtime_class.mutate("create", pod, None, context, _CONFIG)
        prepare_and_validate(pod, POD, cluster, f"{title}: pod {context.name}")
        limit_ranger.validate("create", pod, context)
    except ApiError as error:
        raise PreviewError(f"{title}: {error}") from None
