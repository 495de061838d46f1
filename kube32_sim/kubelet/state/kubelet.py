"""The root of a kubelet's state, and its entry for each pod."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import NO_FAULT, NodeFault, PodFault
from kube32_sim.client import WatchEvent
from kube32_sim.kubelet.retry import INITIAL_RETRY_DELAY
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.state.grant import ResourceGrant
from kube32_sim.kubelet.state.node import FirmwareState, NodeState, PowerState, RenewalState, ReportState
from kube32_sim.kubelet.state.pod import PodLifecycleEvent, PodState

PodKey = tuple[str, str]  # namespace and name


@dataclass(slots=True)
class Outbox:
    """What the kubelet has and has not yet told the API server about a pod.

    Attributes:
        checkpoints: The states before the current one whose statuses have not been written yet.
        events: The Events that have not been recorded yet.
        published: The state whose status was written last, or None if the stored status may differ from it.
        unseen_writes: The resourceVersions of the kubelet's own writes that its watch has not delivered yet.
        owes_final_status: A client has set a final phase, and the ends of the containers have not been reported.
        warnings: The annotation problems that have been reported.
        is_deleted: The kubelet has deleted the pod, which now only waits for finalizers.
    """

    checkpoints: tuple[PodState, ...] = ()
    events: tuple[PodLifecycleEvent, ...] = ()
    published: PodState | None = None
    unseen_writes: tuple[str, ...] = ()
    owes_final_status: bool = False
    warnings: Sequence[str] = ()
    is_deleted: bool = False


@dataclass(slots=True)
class PodEntry:
    """A pod that is bound to the node. Except for `outbox`, the values are replaced and never modified.

    Attributes:
        cached: The latest revision of the pod that the kubelet has seen.
        arrival: Increases with each pod that the node gets.
        state: None until the pod has been admitted, rejected or restored.
        grant: The node's resources that the pod holds.
        due: The time of the next sync, or None to wait for a change.
        poll_at: When a board notices that the pod is new or deleted, or None if it has nothing left to notice.
        awaited_deletions: The UIDs of the deleted pods for which the pod's admission waits.
        pending_fault: A fault whose annotation has been removed, and which is injected once that wait has ended.
        backoff: Seconds to wait before retrying a failed sync.
        needs_resume: The state was restored from the status, and the runtime has not been given the containers yet.
        needs_resize: The next sync must compare the resources in the spec with those that the containers have.
        volumes: The unique names of the volumes that must be attached, or None until they have been looked up.
        storage_check_at: When the pod is evicted if it still exceeds a storage limit then.
        awaits_write: Nothing has been written to the cluster since an admission attempt failed.
        paused_retries: The time of the last admission attempt and the period of the retries, while they are paused.
    """

    cached: CachedPod
    arrival: int
    state: PodState | None = None
    grant: ResourceGrant | None = None
    outbox: Outbox = field(default_factory=Outbox)
    due: float | None = 0.0
    poll_at: float | None = None
    awaited_deletions: tuple[str, ...] = ()
    pending_fault: PodFault | None = None
    backoff: float = INITIAL_RETRY_DELAY
    needs_resume: bool = False
    needs_resize: bool = False
    volumes: tuple[str, ...] | None = None
    storage_check_at: float | None = None
    awaits_write: bool = False
    paused_retries: tuple[float, float] = (0.0, 0.0)

    @property
    def pod(self) -> JsonObject:
        """The decoded pod, which must not be modified."""
        return self.cached.get_object()

    @property
    def is_active(self) -> bool:
        """Whether the pod has been admitted and has not ended."""
        return self.state is not None and not self.state.is_terminal

    @property
    def is_at_rest(self) -> bool:
        """Whether the pod has ended, holds nothing and needs no further sync."""
        has_ended = self.state is not None and self.state.is_terminal
        return has_ended and self.due is None and self.grant is None and not self.awaited_deletions

    def requeue(self, at: float | None) -> None:
        """Schedule a sync for the time `at`, unless `at` is None or an earlier sync is already scheduled."""
        if at is not None and (self.due is None or at < self.due):
            self.due = at


class RepeatedEvents(NamedTuple):
    """The Events of a waiting pod. They occur every `period` seconds, and next at the Unix time `due`."""

    events: tuple[PodLifecycleEvent, ...]
    period: float
    due: float


@dataclass(slots=True)
class KubeletState:
    """All that one kubelet knows. What the containers have done is in the runtime's records instead.

    Attributes:
        fault: The fault that the kubelet has applied, and `fault_since` is when it did.
        disruption_at: When the fault next ends a pod or powers the node off.
        next_eviction_at: The earliest time at which pressure evicts another pod.
        volumes_retry_at: When a failed report of the volumes in use is repeated.
        pods: In order of arrival.
        live_pods: Those that are not at rest, in any order. Rounds visit only these, as a Job leaves many others.
        pod_addresses: The pod that holds each address in the node's subnet.
        host_paths: The `hostPath` type of each path that the node has created for a pod.
        repeated_events: The Events of the pods that cannot start yet.
        missed_events: During a partition, the latest watch event of each pod, by UID.
    """

    node: NodeState = field(default_factory=NodeState)
    renewals: RenewalState = field(default_factory=RenewalState)
    reports: ReportState = field(default_factory=ReportState)
    power: PowerState = field(default_factory=PowerState)
    firmware: FirmwareState = field(default_factory=FirmwareState)

    fault: NodeFault = NO_FAULT
    fault_since: float = 0.0
    disruption_at: float | None = None
    next_eviction_at: float = 0.0
    volumes_retry_at: float | None = None

    pods: dict[PodKey, PodEntry] = field(default_factory=dict)
    live_pods: dict[PodKey, PodEntry] = field(default_factory=dict)
    pod_addresses: dict[str, PodKey] = field(default_factory=dict)
    host_paths: dict[str, str] = field(default_factory=dict)
    repeated_events: dict[PodKey, RepeatedEvents] = field(default_factory=dict)
    missed_events: dict[str, WatchEvent] = field(default_factory=dict)

    @property
    def is_running(self) -> bool:
        """Whether the node has power and has finished booting."""
        return self.fault.kind != "stopped" and not self.power.is_booting

    def list_due_pods(self, now: float) -> list[PodKey]:
        """Return the pods that are due for a sync, in order of arrival."""
        due = [key for key, entry in self.live_pods.items() if entry.due is not None and entry.due <= now]
        return sorted(due, key=lambda key: self.pods[key].arrival)

    def get_next_deadline(self) -> float:
        """Return the time at which the loop must run next, or infinity. Heartbeats have timers of their own."""
        deadlines = [self.power.boot_done_at or self.power.next_reset_at]
        if self.is_running:
            deadlines += (self.firmware.due, self.disruption_at, self.volumes_retry_at)
            deadlines += [entry.due for entry in self.live_pods.values()]
        return min([deadline for deadline in deadlines if deadline is not None], default=inf)
