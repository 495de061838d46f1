"""Compute the replica count that one metric calls for, as upstream's replica calculator does."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from math import ceil
from typing import NamedTuple

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.meta import get_conditions, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.apimachinery.util.integers import MAX_INT32
from kube32_sim.apis.core.pod.state import is_terminating

PodUsage = Callable[[JsonObject], Mapping[str, Mapping[str, int]]]
"""A function that returns a pod's usage by container name and resource, with CPU in nanocores and memory in bytes."""

CPU_INITIALIZATION_PERIOD, INITIAL_READINESS_DELAY, METRIC_WINDOW = 300, 30, 15
_NANOS_PER_MILLI = 10**6
_SOURCE_FIELDS = {"Resource": "resource", "ContainerResource": "containerResource"}


class MetricError(Exception):
    """A metric cannot be computed."""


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

    pods: Sequence[JsonObject]
    read_usage: PodUsage
    current: int
    behavior: JsonObject
    now: float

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
            raise MetricError(
                f"failed to get {source['name']} {'utilization' if relative else 'usage'}: {error}"
            ) from None
        description = f"{source['name']} {'container ' if relative and 'container' in source else ''}resource"
        description += " utilization (percentage of request)" if relative else ""
        status = {key: value for key, value in source.items() if key != "target"} | {"current": current}
        return ReplicaProposal(replicas, description, {"type": metric["type"], field: status})

    def _calculate_resource_replicas(self, source: JsonObject, *, relative: bool) -> tuple[int, JsonObject]:
        pods = [pod for pod in self.pods if not is_terminating(pod) and pod["status"].get("phase") != "Failed"]
        usage, unready, missing = self._group_pods(pods, source)
        requests = {get_name(pod): _sum_requests(pod, source) for pod in pods} if relative else {}
        if relative and not any(requests[name] for name in usage):
            raise MetricError("no metrics returned matched known pods")
        target = (
            source["target"]["averageUtilization"] if relative else _parse_milli_value(source["target"]["averageValue"])
        )

        def compute_average() -> int:
            total = sum(usage.values())
            return total * 100 // sum(requests[name] for name in usage) if relative else total // len(usage)

        value = quantity.from_nanos(sum(usage.values()) // len(usage) * _NANOS_PER_MILLI).text
        status: JsonObject = {"averageValue": value}
        if relative:
            status["averageUtilization"] = min(compute_average(), MAX_INT32)
        ratio, measured = compute_average() / target, len(usage)
        # For pods without a usable sample, assume a usage that dampens the scaling.
        if ratio > 1:
            usage |= dict.fromkeys(missing + unready, 0)
        elif ratio < 1:
            usage |= {name: requests[name] * max(100, target) // 100 if relative else target for name in missing}
        adjusted = compute_average() / target
        replicas = ceil(adjusted * len(usage))
        reverses = (ratio - 1) * (adjusted - 1) < 0 or (adjusted - 1) * (replicas - self.current) < 0
        tolerated = 1 - self._get_tolerance("scaleDown") <= adjusted <= 1 + self._get_tolerance("scaleUp")
        return self.current if tolerated or (reverses and len(usage) > measured) else replicas, status

    def _get_tolerance(self, direction: str) -> float:
        return quantity.parse(self.behavior.get(direction, {}).get("tolerance", "0.1")).nanos / quantity.NANO

    def _group_pods(
        self, pods: Sequence[JsonObject], source: JsonObject
    ) -> tuple[dict[str, int], list[str], list[str]]:
        """Return the usage by pod name, the names of unready pods, and the names of pods without metrics.

        Raises:
            MetricError: No pod has a usable sample.
        """
        resource, sampled = source["name"], False
        usage, unready, missing = {}, [], []
        for pod in pods:
            samples = [
                -(-amounts[resource] // _NANOS_PER_MILLI) if resource == "cpu" else amounts[resource] * 1000
                for container, amounts in self.read_usage(pod).items()
                if resource in amounts and source.get("container", container) == container
            ]
            sampled |= bool(samples)
            if pod["status"].get("phase") == "Pending" or (samples and resource == "cpu" and self._is_starting(pod)):
                unready.append(get_name(pod))
            elif samples:
                usage[get_name(pod)] = sum(samples)
            else:
                missing.append(get_name(pod))
        if not sampled:
            raise MetricError(
                f"unable to get metrics for resource {resource}: no metrics returned from resource metrics API"
            )
        if not usage:
            raise MetricError("did not receive metrics for targeted pods (pods might be unready)")
        return usage, unready, missing

    def _is_starting(self, pod: JsonObject) -> bool:
        """Return whether to ignore the pod's CPU sample because the pod may still be starting up."""
        ready = next((condition for condition in get_conditions(pod) if condition["type"] == "Ready"), {})
        if not ready.get("lastTransitionTime") or not pod["status"].get("startTime"):
            return True
        started, changed = parse_time(pod["status"]["startTime"]), parse_time(ready["lastTransitionTime"])
        if self.now < started + CPU_INITIALIZATION_PERIOD:
            return ready["status"] == "False" or self.now < changed + METRIC_WINDOW
        return ready["status"] == "False" and changed < started + INITIAL_READINESS_DELAY


def _sum_requests(pod: JsonObject, source: JsonObject) -> int:
    spec, resource, total = pod["spec"], source["name"], 0
    if "container" not in source and (shared := spec.get("resources", {}).get("requests", {}).get(resource)):
        return _parse_milli_value(shared)
    sidecars = [item for item in spec.get("initContainers", ()) if item.get("restartPolicy") == "Always"]
    for container in (*spec["containers"], *sidecars):
        if source.get("container", container["name"]) == container["name"]:
            request = container.get("resources", {}).get("requests", {}).get(resource)
            if request is None:
                raise MetricError(
                    f"missing request for {resource} in container {container['name']} of Pod {get_name(pod)}"
                )
            total += _parse_milli_value(request)
    return total


def _parse_milli_value(text: str) -> int:
    return -(-quantity.parse(text).nanos // _NANOS_PER_MILLI)
