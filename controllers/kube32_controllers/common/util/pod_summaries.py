"""Summarize what workload controllers need to know about their pods.

Every step of a rollout reconciles the whole workload, but changes only a few pods. A summary is computed once for each
revision of a pod, so the other pods are neither decoded nor searched again.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from math import inf
from sys import intern

from kube32_controllers.common.util.pod_control import OwnerGetter, find_pod_scope, get_creation_time
from kube32_sim.apimachinery.clock.timestamps import parse_optional_time
from kube32_sim.apimachinery.meta import get_annotations, get_controller_of, get_labels
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import parse_int64
from kube32_sim.apis.core.pod.state import find_true_ready_condition, is_finished, is_terminating
from kube32_sim.apis.core.pod.validation.annotations import DELETION_COST
from kube32_sim.client import Resource
from kube32_sim.client.runtime.controller import Lister
from kube32_sim.client.runtime.lister import DECODE_BATCH_SIZE, prefetch_summaries


@dataclass(slots=True)
class WorkloadPod:
    """The summary of a pod, which is shared and must not be modified. Times are Unix times.

    Attributes:
        owner: `Kind/name` of the owner that manages the pod, and has the UID `owner_uid`.
        node: The node that the pod is bound to, or "".
        target_node: The node that a DaemonSet's pod is meant for.
        ready_since: None if the pod is not ready, or its Ready condition has no lastTransitionTime.
        restarts: The highest restart count among the regular containers.
    """

    namespace: str
    name: str
    uid: str
    labels: Mapping[str, str]
    owner: str
    owner_uid: str
    node: str
    target_node: str
    phase: str
    is_terminating: bool
    is_finished: bool
    is_ready: bool
    created: float
    ready_since: float | None
    deletion_cost: int
    restarts: int
    sidecar_restarts: int

    def is_available(self, min_ready_seconds: int, now: float) -> bool:
        """Return whether the pod has been ready for long enough."""
        return self.is_ready and (not min_ready_seconds or (self.ready_since or inf) + min_ready_seconds <= now)

    def to_partial_object(self) -> JsonObject:
        """Return an object with only the metadata that identifies the pod, which is enough to delete it."""
        return {"metadata": {"namespace": self.namespace, "name": self.name, "uid": self.uid}}


def summarize_workload_pod(
    pod: JsonObject,
    get_owner: OwnerGetter = get_controller_of,
    get_target_node: Callable[[JsonObject], str] = lambda pod: "",
) -> WorkloadPod:
    """Summarize a pod. The strings and labels that many pods have in common are shared, to save memory."""
    metadata = pod["metadata"]
    status = pod.get("status", {})
    owner = get_owner(pod) or {}
    ready = find_true_ready_condition(pod)
    sidecars = {item["name"] for item in pod["spec"].get("initContainers", ()) if item.get("restartPolicy")}
    return WorkloadPod(
        namespace=intern(metadata["namespace"]),
        name=metadata["name"],
        uid=metadata["uid"],
        labels=_share_labels(*get_labels(pod).items()),
        owner=intern(f"{owner.get('kind')}/{owner.get('name')}"),
        owner_uid=intern(owner.get("uid", "")),
        node=intern(pod["spec"].get("nodeName", "")),
        target_node=intern(get_target_node(pod)),
        phase=intern(status.get("phase", "")),
        is_terminating=is_terminating(pod),
        is_finished=is_finished(pod),
        is_ready=ready is not None,
        created=get_creation_time(pod),
        ready_since=parse_optional_time((ready or {}).get("lastTransitionTime")),
        deletion_cost=parse_int64(get_annotations(pod).get(DELETION_COST, "")) or 0,
        restarts=_get_max_restarts(status.get("containerStatuses", ())),
        sidecar_restarts=_get_max_restarts(
            item for item in status.get("initContainerStatuses", ()) if item["name"] in sidecars
        ),
    )


@lru_cache(maxsize=16)
def _share_labels(*items: tuple[str, str]) -> Mapping[str, str]:
    return dict(items)


def _get_max_restarts(statuses: Iterable[JsonObject]) -> int:
    return max((int(status.get("restartCount", 0)) for status in statuses), default=0)


def list_available_times(pods: Iterable[WorkloadPod], min_ready_seconds: int) -> list[float | None]:
    """Return the Unix times at which ready pods become available, if that does not happen at once."""
    return [pod.ready_since + min_ready_seconds for pod in pods if pod.ready_since] if min_ready_seconds else []


def prefetch_pod_summaries(
    resource: Resource, key: str, lister: Lister, summarize: Callable[[JsonObject], object]
) -> Iterable[object]:
    """Implement `Controller.prepare` for a workload. A few changed pods do not block other tasks for long."""
    scope = find_pod_scope(resource, key, lister)
    pods = lister.list_changed(scope) if scope else ()
    return prefetch_summaries(pods, summarize) if len(pods) >= DECODE_BATCH_SIZE else ()
