"""Scale workloads by their pods' resource usage.

Follows `pkg/controller/podautoscaler/horizontal.go` of Kubernetes 1.36.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from kube32_controllers.common.util.pod_conditions import with_condition
from kube32_controllers.common.util.pod_control import get_creation_time
from kube32_controllers.common.util.source import to_resource
from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.upstream.autoscaler.behavior import ScalingHistory
from kube32_controllers.upstream.autoscaler.replicas import (
    CPU_INITIALIZATION_PERIOD,
    MetricError,
    PodUsage,
    ReplicaCalculator,
    ReplicaProposal,
    summarize_pod,
)
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.errors import ApiError, qualify_resource
from kube32_sim.apimachinery.meta import get_labels, get_name, get_nested
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.selectors import LabelSelector, parse_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.autoscaling.scale import to_scale
from kube32_sim.apis.core.node_state import has_simulated_kubelet
from kube32_sim.apis.sim.annotations import CPU_USAGE, MEMORY_USAGE
from kube32_sim.client import (
    AUTOSCALERS,
    CONTAINER_BEHAVIORS,
    DEPLOYMENTS,
    NODES,
    PODS,
    REPLICA_SETS,
    STATEFUL_SETS,
    Resource,
)
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Emit,
    Lister,
    ReconcileResult,
    Update,
    build_object_reference,
)
from kube32_sim.client.runtime.lister import prefetch_summaries
from kube32_sim.options import UPSTREAM_WORKLOADS, WorkloadRules
from kube32_sim.storage.objects import StoredObject

LabelsByNode = Mapping[str, Mapping[str, str]]

COMPONENT = "horizontal-pod-autoscaler"
KIND = "HorizontalPodAutoscaler"
SYNC_PERIOD = 15.0
_MESSAGES = {
    "FailedGetScale": "the HPA controller was unable to get the target's current scale: {}",
    "SucceededGetScale": "the HPA controller was able to get the target's current scale",
    "SucceededRescale": "the HPA controller was able to update the target scale to {}",
    "FailedUpdateScale": "the HPA controller was unable to update the target scale: {}",
    "ReadyForNewScale": "recommended size matches current size",
    "ScaleDownStabilized": (
        "recent recommendations were higher than current one, applying the highest recent recommendation"
    ),
    "ScaleUpStabilized": (
        "recent recommendations were lower than current one, applying the lowest recent recommendation"
    ),
    "ScalingDisabled": "scaling is disabled since the replica count of the target is zero",
    "InvalidSelector": "{}",
    "AmbiguousSelector": "{}",
    "ValidMetricFound": "the HPA was able to successfully calculate a replica count from {}",
    "DesiredWithinRange": "the desired count is within the acceptable range",
    "TooFewReplicas": "the desired replica count is less than the minimum replica count",
    "TooManyReplicas": "the desired replica count is more than the maximum replica count",
    "ScaleUpLimit": "the desired replica count is increasing faster than the maximum scale rate",
    "ScaleDownLimit": "the desired replica count is decreasing faster than the maximum scale rate",
}
_USAGE_HINT = f"; the usage is simulated, and {CPU_USAGE}, {MEMORY_USAGE} or a ContainerBehavior can set it"
_COMPUTATION_FAILED = "FailedComputeMetricsReplicas"
_METRIC_ERROR_MSG = "the HPA was unable to compute the replica count: {}"


class ScalingError(Exception):
    """An autoscaler cannot be evaluated. The attributes describe the status condition to set to False.

    `warnings` holds the (reason, message) of each Event to record. By default, one Event repeats the condition.
    """

    def __init__(self, condition_type: str, reason: str, detail: str, *warnings: tuple[str, str]) -> None:
        super().__init__(detail)
        self.condition_type = condition_type
        self.reason = reason
        self.detail = detail
        self.warnings = warnings or ((reason, detail),)


@dataclass(slots=True)
class AutoscalerEvaluation:
    """One evaluation of an autoscaler, which collects the new status and the actions."""

    autoscaler: JsonObject
    now: float
    history: ScalingHistory
    status: JsonObject
    actions: list[Action] = field(default_factory=list)
    selector: LabelSelector | None = None
    target: Resource | None = None
    is_paused: bool = False
    reads_uploads: bool = False
    status_if_rejected: JsonObject | None = None  # replaces `status` if the API rejects the new scale

    def resume(self, now: float) -> None:
        """End a pause, as if this evaluation had been repeated every `SYNC_PERIOD` seconds until `now`."""
        repeated_at = self.now + max(0, (now - self.now) // SYNC_PERIOD) * SYNC_PERIOD
        recommendations = self.history.recommendations
        if recommendations and recommendations[-1][0] == self.now:
            recommendations.append((repeated_at, recommendations[-1][1]))
        self.now = repeated_at
        self.is_paused = False

    def set_condition(self, kind: str, value: bool, reason: str, detail: object = "") -> None:
        message = _MESSAGES.get(reason, _METRIC_ERROR_MSG).format(detail)
        condition = {"type": kind, "status": str(value), "reason": reason, "message": message}
        self.status = with_condition(self.status, {**condition, "lastTransitionTime": format_rfc3339(self.now)})

    def build_event(self, event_type: str, reason: str, message: str) -> Emit:
        reference = build_object_reference("autoscaling/v2", KIND, self.autoscaler)
        return Emit(reference, event_type, reason, message, COMPONENT)

    def warn(self, reason: str, message: str) -> None:
        self.actions.append(self.build_event("Warning", reason, message))


class AutoscalerController(Controller):
    """Evaluates each HorizontalPodAutoscaler every `SYNC_PERIOD` seconds, starting one period after its creation.

    So that idle time can be skipped, an autoscaler whose result cannot change is paused until a watched object changes.
    """

    watches = (AUTOSCALERS, PODS, NODES, DEPLOYMENTS, REPLICA_SETS, STATEFUL_SETS, CONTAINER_BEHAVIORS)

    def __init__(
        self,
        table: ResourceTable,
        create_usage_reader: Callable[[Sequence[JsonObject], LabelsByNode], Callable[[JsonObject], PodUsage]],
        is_reporting: Callable[[JsonObject], bool],
        *,
        read_uploaded_usage: Callable[[JsonObject], PodUsage] | None = None,
        rules: WorkloadRules = UPSTREAM_WORKLOADS,
        reacts_at_once: bool = False,
    ) -> None:
        """Create the controller.

        `create_usage_reader` takes the ContainerBehaviors and the nodes' labels, and returns a pure function that gives
        a pod's usage. That usage counts only if `is_reporting` is true for the pod's node. `read_uploaded_usage` gives
        the usage of a pod whose kubelet is not simulated, if the server accepts uploads. With `reacts_at_once`, a new
        or changed autoscaler does not wait for its next period.
        """
        self._table = table
        self._create_usage_reader = create_usage_reader
        self._behaviors: Sequence[JsonObject] = []
        self._labels_by_node: LabelsByNode = {}
        self._read_usage = create_usage_reader(self._behaviors, self._labels_by_node)
        self._is_reporting = is_reporting
        self._read_uploaded_usage = read_uploaded_usage
        self._rules = rules
        self._reacts_at_once = reacts_at_once
        self._latest: dict[str, AutoscalerEvaluation] = {}
        self._paused: dict[str, None] = {}
        self._has_seen_change = True
        self._last_change = 0.0  # the first evaluation after the last change to a watched object

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        self._has_seen_change = True
        keys = list(self._paused)
        self._paused.clear()
        if resource == AUTOSCALERS:
            keys.append(f"{obj['metadata']['namespace']}/{get_name(obj)}")
        return keys

    def prepare(self, key: str, lister: Lister) -> Iterable[object]:
        namespace, name = key.split("/")
        if (autoscaler := lister.get(AUTOSCALERS, namespace, name)) is None:
            return ()
        try:
            _, scale = self._get_scale(autoscaler["spec"]["scaleTargetRef"], namespace, lister)
            selector = _parse_selector(scale)
        except ScalingError:  # `reconcile` reports it.
            return ()
        pods = lister.select(PODS, namespace, selector)
        return prefetch_summaries(pods, self._get_usage_reader(lister), summarize_pod)

    def _get_usage_reader(self, lister: Lister) -> Callable[[JsonObject], PodUsage]:
        # Pods cache their usage under the function that computed it, so replace that only when its inputs change.
        behaviors = lister.list(CONTAINER_BEHAVIORS)
        selects_nodes = any(get_nested(behavior, "spec.match.nodeSelector") for behavior in behaviors)
        labels_by_node = {get_name(node): get_labels(node) for node in lister.list(NODES)} if selects_nodes else {}
        if behaviors != self._behaviors or labels_by_node != self._labels_by_node:
            self._behaviors = behaviors
            self._labels_by_node = labels_by_node
            self._read_usage = self._create_usage_reader(behaviors, labels_by_node)
        return self._read_usage

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        autoscaler = lister.get_by_key(AUTOSCALERS, key)
        if autoscaler is None:
            self._latest.pop(key, None)
            return ReconcileResult()
        created = get_creation_time(autoscaler)
        if not self._reacts_at_once and created <= now < created + SYNC_PERIOD:
            return ReconcileResult((), created + SYNC_PERIOD)
        last = self._latest.get(key)
        history = ScalingHistory()
        status = autoscaler.get("status", {})
        if last is not None and last.autoscaler["metadata"]["uid"] == autoscaler["metadata"]["uid"]:
            if last.is_paused:
                last.resume(now)
            is_urgent = self._reacts_at_once and last.autoscaler["spec"] != autoscaler["spec"]
            if not is_urgent and last.now <= now < last.now + SYNC_PERIOD:
                return ReconcileResult((), last.now + SYNC_PERIOD)
            history = last.history
            if last.status.get("lastScaleTime") != status.get("lastScaleTime"):
                del history.changes[-1:]  # The API rejected the change.
        run = AutoscalerEvaluation(autoscaler, now, history, dict(status))
        run.status["observedGeneration"] = autoscaler["metadata"].get("generation")  # Only kube32 counts them.
        self._latest[key] = run
        try:
            self._evaluate(run, lister)
        except ScalingError as error:
            run.set_condition(error.condition_type, False, error.reason, error.detail)
            for reason, message in error.warnings:
                run.warn(reason, message)
        if self._has_seen_change:
            self._has_seen_change = False
            self._last_change = now
        status_patch = build_status_patch(AUTOSCALERS, autoscaler, **run.status)
        if run.status_if_rejected is not None:
            failure = build_status_patch(AUTOSCALERS, autoscaler, **run.status_if_rejected)
            status_patch = replace(status_patch, failure_patch=failure.patch)
        if not run.actions and not status_patch.patch and self._can_pause(run):
            run.is_paused = True
            self._paused[key] = None
            return ReconcileResult()
        return ReconcileResult((*run.actions, status_patch), requeue_at=now + SYNC_PERIOD)

    def _can_pause(self, run: AutoscalerEvaluation) -> bool:
        """Return whether the next evaluations will equal `run` until a watched object changes."""
        if run.reads_uploads:  # An upload changes no object.
            return False
        are_pods_initialized = run.now > self._last_change + CPU_INITIALIZATION_PERIOD
        return run.target in self.watches and are_pods_initialized and run.history.is_settled(run.now)

    def _evaluate(self, run: AutoscalerEvaluation, lister: Lister) -> None:
        spec = run.autoscaler["spec"]
        metadata = run.autoscaler["metadata"]
        resource, scale = self._get_scale(spec["scaleTargetRef"], metadata["namespace"], lister)
        run.target = resource
        current = scale["spec"].get("replicas", 0)
        run.set_condition("AbleToScale", True, "SucceededGetScale")
        run.status |= {"currentReplicas": current or None, "currentMetrics": None}
        if not run.history.recommendations:
            # As upstream does, start from the current size, so that a new autoscaler waits before it scales down.
            run.history.recommendations = [(run.now, current)]
        if current == 0:
            desired = 0
            reason = ""
            run.set_condition("ScalingActive", False, "ScalingDisabled")
        elif current > spec["maxReplicas"]:
            desired = spec["maxReplicas"]
            reason = "Current number of replicas above Spec.MaxReplicas"
        elif current < spec["minReplicas"]:
            desired = spec["minReplicas"]
            reason = "Current number of replicas below Spec.MinReplicas"
        else:
            proposal = self._propose_replicas(run, self._select_pods(run, scale, lister), current, lister)
            desired = _normalize_desired_replicas(run, current, proposal.replicas)
            reason = f"{proposal.description} above target" if desired > current else "All metrics below target"
        if desired != current:
            message = f"{KIND} {metadata['name']} wants {desired} instead of {current} replicas ({reason})"
            is_caused_by_metric = desired > current >= spec["minReplicas"]
            if is_caused_by_metric and not run.reads_uploads:
                message += _USAGE_HINT
            cause = Cause(COMPONENT, "Rescaled", message, build_cause_ref(KIND, run.autoscaler))
            summary = f"New size: {desired}; reason: {reason}"
            update = Update(
                resource,
                metadata["namespace"],
                {"metadata": {"name": get_name(scale)}, "spec": {"replicas": desired}},
                "scale",
                cause,
                success_event=run.build_event("Normal", "SuccessfulRescale", summary),
                failure_event=run.build_event("Warning", "FailedRescale", f"{summary}; error: {{error}}"),
            )
            run.actions.append(update)
            rejected = replace(run)
            rejected.set_condition("AbleToScale", False, "FailedUpdateScale", "{error}")
            run.status_if_rejected = {"desiredReplicas": 0} | rejected.status
            run.set_condition("AbleToScale", True, "SucceededRescale", desired)
            run.status["lastScaleTime"] = format_rfc3339(run.now)
            run.history.changes.append((run.now, desired - current))
        run.status["desiredReplicas"] = desired

    def _get_scale(self, target: JsonObject, namespace: str, lister: Lister) -> tuple[Resource, JsonObject]:
        group, _, version = target.get("apiVersion", "v1").rpartition("/")
        resource_type = self._table.get_by_kind(group, version, target["kind"])
        if resource_type is None:  # Upstream resolves only the group and kind, so an old version still works.
            resource_type = self._table.get_by_kind(group, "v1", target["kind"])
        if resource_type is None:
            detail = f'no matches for kind "{target["kind"]}" in group "{group}"'
        elif resource_type.get_subresource("scale") is None:
            detail = "the server could not find the requested resource"
        elif (obj := lister.get(to_resource(resource_type), namespace, target["name"])) is None:
            detail = f'{qualify_resource(group, resource_type.plural)} "{target["name"]}" not found'
        else:
            try:
                return to_resource(resource_type), to_scale(resource_type, obj)
            except ApiError as error:
                detail = error.message
        raise ScalingError("AbleToScale", "FailedGetScale", detail)

    def _select_pods(self, run: AutoscalerEvaluation, scale: JsonObject, lister: Lister) -> Sequence[StoredObject]:
        text = scale["status"].get("selector")
        namespace = run.autoscaler["metadata"]["namespace"]
        run.selector = _parse_selector(scale)
        pods = lister.select(PODS, namespace, run.selector)
        owners = sorted(
            key
            for key, other in self._latest.items()
            if key.startswith(f"{namespace}/")
            and other.selector is not None
            and any(other.selector.matches(pod.labels) for pod in pods)
        )
        if len(owners) > 1:
            detail = f"pods by selector {text} are controlled by multiple HPAs: [{' '.join(owners)}]"
            warnings = ("AmbiguousSelector", detail), (_COMPUTATION_FAILED, detail)
            raise ScalingError("ScalingActive", "AmbiguousSelector", detail, *warnings)
        return pods

    def _collect_usage(
        self, run: AutoscalerEvaluation, pods: Sequence[StoredObject], lister: Lister
    ) -> dict[str, PodUsage]:
        """Return the usage by pod name, and note in `run` whether it depends on uploads."""
        pods_by_node: dict[str, list[StoredObject]] = {}
        for pod in pods:
            pods_by_node.setdefault(pod.summarize(summarize_pod).node, []).append(pod)
        read_usage = self._get_usage_reader(lister)
        usage: dict[str, PodUsage] = {}
        for name, node_pods in pods_by_node.items():
            node = lister.get(NODES, "", name)
            if node is None:
                continue
            if self._is_reporting(node):
                usage |= {pod.name: pod.summarize(read_usage) for pod in node_pods}
            elif self._read_uploaded_usage and not has_simulated_kubelet(node):
                run.reads_uploads = True
                usage |= {pod.name: self._read_uploaded_usage(pod.get_object()) for pod in node_pods}
        return usage

    def _propose_replicas(
        self, run: AutoscalerEvaluation, pods: Sequence[StoredObject], current: int, lister: Lister
    ) -> ReplicaProposal:
        """Evaluate the autoscaler's metrics and return the proposal with the most replicas.

        Raises:
            ScalingError: All metrics failed, or some failed and the others propose scaling down.
        """
        spec = run.autoscaler["spec"]
        summaries = [pod.summarize(summarize_pod) for pod in pods]
        usage = self._collect_usage(run, pods, lister)
        calculator = ReplicaCalculator(summaries, usage, current, spec.get("behavior", {}), run.now, self._rules)
        proposals = []
        failures = []
        statuses = []
        for metric in spec["metrics"]:
            try:
                proposals.append(calculator.propose(metric))
                statuses.append(proposals[-1].status)
            except MetricError as error:
                failures.append((f"FailedGet{metric['type']}Metric", str(error)))
                statuses.append({"type": ""})  # Upstream leaves an empty entry, to keep the positions of the others.
        run.status["currentMetrics"] = statuses
        best = max(proposals, key=lambda proposal: proposal.replicas, default=None)
        # A failed metric might have called for more replicas, so it prevents scaling down but not scaling up.
        if best is None or (failures and best.replicas < current):
            metric = _describe_metric(spec["metrics"][statuses.index({"type": ""})])
            summary = f"invalid metrics ({len(failures)} invalid out of {len(statuses)}), first error is"
            reason, detail = failures[0]
            message = f"{summary}: failed to get {metric} metric value: {detail}"
            raise ScalingError("ScalingActive", reason, detail, *failures, (_COMPUTATION_FAILED, message))
        for reason, detail in failures:
            run.warn(reason, detail)
        run.set_condition("ScalingActive", True, "ValidMetricFound", best.description)
        return best


def _parse_selector(scale: JsonObject) -> LabelSelector:
    if not (text := scale["status"].get("selector")):
        warnings = ("SelectorRequired", "selector is required"), (_COMPUTATION_FAILED, "selector is required")
        raise ScalingError(
            "ScalingActive", "InvalidSelector", "the HPA target's scale is missing a selector", *warnings
        )
    try:
        return parse_label_selector(text)
    except ApiError as error:
        detail = f"couldn't convert selector into a corresponding internal selector object: {error.message}"
        warnings = ("InvalidSelector", detail), (_COMPUTATION_FAILED, detail)
        raise ScalingError("ScalingActive", "InvalidSelector", detail, *warnings) from None


def _describe_metric(metric: JsonObject) -> str:
    if metric["type"] == "Resource":
        return f"{metric['resource']['name']} resource"
    if metric["type"] == "ContainerResource":
        return f"{metric['containerResource']['container']} container"
    return str(metric["type"]).lower()


def _normalize_desired_replicas(run: AutoscalerEvaluation, current: int, proposed: int) -> int:
    """Return the proposed replica count after applying the stabilization windows and scaling limits.

    Also set the AbleToScale and ScalingLimited conditions.
    """
    stable = run.history.stabilize(run.autoscaler["spec"], current, proposed, run.now)
    if stable == proposed:
        reason = "ReadyForNewScale"
    elif stable > proposed:
        reason = "ScaleDownStabilized"
    else:
        reason = "ScaleUpStabilized"
    run.set_condition("AbleToScale", True, reason)
    desired, reason = run.history.limit(run.autoscaler["spec"], current, stable, run.now)
    run.set_condition("ScalingLimited", desired != stable, reason)
    return desired
