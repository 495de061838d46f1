"""Compute the replica count that one metric calls for, as upstream's replica calculator does."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import ceil
from typing import NamedTuple

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.meta import find_condition, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import MAX_INT32
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.options import UPSTREAM_WORKLOADS, WorkloadRules

PodUsage = Mapping[str, Mapping[str, int]]
"""A pod's usage by container name and resource, with CPU in nanocores and memory in bytes."""

# In seconds. The first two are kube-controller-manager's defaults, and the third is metrics-server's resolution.
CPU_INITIALIZATION_PERIOD = 300
INITIAL_READINESS_DELAY = 30
METRIC_WINDOW = 15
_NANOS_PER_MILLI = 10**6
_SOURCE_FIELDS = {"Resource": "resource", "ContainerResource": "containerResource"}


class MetricError(Exception):
    """A metric cannot be computed."""


class PodSummary(NamedTuple):
    """The attributes of a pod that autoscalers depend on.

    Attributes:
        active: The pod is neither terminating nor failed.
        unready: The pod's Ready condition is False.
        times: The pod's start time and the last transition time of its Ready condition, if it has both.
        requests: Requests of the containers and sidecars by name. Pod-level requests have the name "".
    """

    name: str
    node: str
    active: bool
    pending: bool
    unready: bool
    times: tuple[float, float] | None
    requests: Mapping[str, Mapping[str, str]]


def summarize_pod(pod: JsonObject) -> PodSummary:
    spec = pod["spec"]
    status = pod.get("status") or {}
    ready = find_condition(pod, "Ready")
    started = status.get("startTime")
    changed = ready.get("lastTransitionTime")
    sidecars = [item for item in spec.get("initContainers", ()) if item.get("restartPolicy") == "Always"]
    requests = {
        item["name"]: item.get("resources", {}).get("requests", {}) for item in (*spec["containers"], *sidecars)
    }
    return PodSummary(
        name=get_name(pod),
        node=spec.get("nodeName", ""),
        active=not is_terminating(pod) and status.get("phase") != "Failed",
        pending=status.get("phase") == "Pending",
        unready=ready.get("status") == "False",
        times=(parse_time(started), parse_time(changed)) if started and changed else None,
        requests=requests | {"": spec.get("resources", {}).get("requests", {})},
    )


class ReplicaProposal(NamedTuple):
    """The result of evaluating one autoscaler metric.

    `replicas` is the replica count that the metric proposes, `description` names the metric in events, and `status` is
    the metric's entry in `status.currentMetrics`.
    """

    replicas: int
    description: str
    status: JsonObject


@dataclass(frozen=True, slots=True)
class ReplicaCalculator:
    """Computes the replica count that a metric requires from the resource usage of the target's pods.

    Usage and requests are compared in milli-units, such as millicores.
    """

    pods: Sequence[PodSummary]
    usage: Mapping[str, PodUsage]  # by pod name; omits pods without metrics
    current: int
    behavior: JsonObject
    now: float
    rules: WorkloadRules = UPSTREAM_WORKLOADS

    def propose(self, metric: JsonObject) -> ReplicaProposal:
        """Evaluate an entry of `spec.metrics`, raising `MetricError` if that is not possible."""
        field = _SOURCE_FIELDS.get(metric["type"])
        if field is None:
            raise MetricError(
                "kube32-sim serves no custom or external metrics; use a Resource or ContainerResource metric"
            )
        source = metric[field]
        relative = "averageValue" not in source["target"]
        try:
            replicas, current = self._calculate_resource_replicas(source, relative=relative)
        except MetricError as error:
            measure = "utilization" if relative else "usage"
            raise MetricError(f"failed to get {source['name']} {measure}: {error}") from None
        if not relative:
            description = f"{source['name']} resource"
        elif "container" in source:
            description = f"{source['name']} container resource utilization (percentage of request)"
        else:
            description = f"{source['name']} resource utilization (percentage of request)"
        status = {key: value for key, value in source.items() if key != "target"} | {"current": current}
        return ReplicaProposal(replicas, description, {"type": metric["type"], field: status})

    def _calculate_resource_replicas(self, source: JsonObject, *, relative: bool) -> tuple[int, JsonObject]:
        pods = [pod for pod in self.pods if pod.active]
        usage, unready, missing = self._group_pods(pods, source)
        requests = {pod.name: _sum_requests(pod, source) for pod in pods} if relative else {}
        if relative and not any(requests[name] for name in usage):
            raise MetricError("no metrics returned matched known pods")
        if relative:
            target = source["target"]["averageUtilization"]
        else:
            target = _parse_milli_value(source["target"]["averageValue"])

        def compute_average() -> int:
            """Return the average of the current `usage`, in the unit of `target`."""
            total = sum(usage.values())
            if relative:
                return total * 100 // sum(requests[name] for name in usage)
            return total // len(usage)

        value = quantity.from_nanos(sum(usage.values()) // len(usage) * _NANOS_PER_MILLI).text
        status: JsonObject = {"averageValue": value}
        if relative:
            status["averageUtilization"] = min(compute_average(), MAX_INT32)
        ratio = compute_average() / target
        measured = len(usage)
        if ratio < 1 and measured < len(pods) and self.rules.scales_by_ready_pods:
            return self.current, status
        # For pods without a usable sample, assume a usage that dampens the scaling.
        if ratio > 1:
            usage |= dict.fromkeys(missing + unready, 0)
        elif ratio < 1:
            for name in missing:
                usage[name] = requests[name] * max(100, target) // 100 if relative else target
        adjusted = compute_average() / target
        replicas = ceil(adjusted * len(usage))
        if 1 - self._get_tolerance("scaleDown") <= adjusted <= 1 + self._get_tolerance("scaleUp"):
            return self.current, status
        # Assumed values may dampen a change, but must not reverse its direction.
        ratio_reversed = (ratio - 1) * (adjusted - 1) < 0
        replicas_reversed = (adjusted - 1) * (replicas - self.current) < 0
        if len(usage) > measured and (ratio_reversed or replicas_reversed):
            return self.current, status
        return replicas, status

    def _get_tolerance(self, direction: str) -> float:
        return quantity.parse(self.behavior.get(direction, {}).get("tolerance", "0.1")).nanos / quantity.NANO

    def _group_pods(
        self, pods: Sequence[PodSummary], source: JsonObject
    ) -> tuple[dict[str, int], list[str], list[str]]:
        """Return the usage by pod name, the names of unready pods, and the names of pods without metrics.

        Raises:
            MetricError: No pod has a usable sample.
        """
        resource = source["name"]
        sampled = False
        usage = {}
        unready = []
        missing = []
        for pod in pods:
            samples = [
                _round_up_to_milli(amounts[resource]) if resource == "cpu" else amounts[resource] * 1000
                for container, amounts in self.usage.get(pod.name, {}).items()
                if resource in amounts and source.get("container", container) == container
            ]
            sampled |= bool(samples)
            if pod.pending or (samples and self._distrusts_sample(pod, resource)):
                unready.append(pod.name)
            elif samples:
                usage[pod.name] = sum(samples)
            else:
                missing.append(pod.name)
        if not sampled:
            raise MetricError(
                f"unable to get metrics for resource {resource}: no metrics returned from resource metrics API"
            )
        if not usage:
            raise MetricError("did not receive metrics for targeted pods (pods might be unready)")
        return usage, unready, missing

    def _distrusts_sample(self, pod: PodSummary, resource: str) -> bool:
        if self.rules.scales_by_ready_pods:
            return pod.unready
        return resource == "cpu" and self._is_starting(pod)  # Only CPU usage is distorted by a container's startup.

    def _is_starting(self, pod: PodSummary) -> bool:
        """Return whether to ignore the pod's CPU sample because the pod may still be starting up."""
        if pod.times is None:
            return True
        started, changed = pod.times
        if self.now < started + CPU_INITIALIZATION_PERIOD:
            # The sample must have been taken entirely after the pod became ready.
            return pod.unready or self.now < changed + METRIC_WINDOW
        # Later, only a pod that has never been ready is ignored.
        return pod.unready and changed < started + INITIAL_READINESS_DELAY


def _sum_requests(pod: PodSummary, source: JsonObject) -> int:
    resource = source["name"]
    pod_level = pod.requests[""].get(resource)
    if pod_level and "container" not in source:
        return _parse_milli_value(pod_level)
    total = 0
    for container, requests in pod.requests.items():
        if container and source.get("container", container) == container:
            if resource not in requests:
                raise MetricError(f"missing request for {resource} in container {container} of Pod {pod.name}")
            total += _parse_milli_value(requests[resource])
    return total


def _parse_milli_value(text: str) -> int:
    return _round_up_to_milli(quantity.parse(text).nanos)


def _round_up_to_milli(nanos: int) -> int:
    return -(-nanos // _NANOS_PER_MILLI)
