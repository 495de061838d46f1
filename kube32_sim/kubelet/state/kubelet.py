"""What a kubelet remembers about one pod between syncs."""

from __future__ import annotations

from dataclasses import dataclass, field

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import validate_sim_annotations
from kube32_sim.kubelet.runtime import unsimulated
from kube32_sim.kubelet.runtime.allocated_resources import build_allocated_pod
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.kubelet.state.grant import ResourceGrant
from kube32_sim.kubelet.state.pod import PodLifecycleEvent, PodState

INITIAL_RETRY_DELAY = 0.5
MAX_RETRY_DELAY = 10.0


@dataclass(slots=True)
class PodEntry:
    """A pod tracked by the kubelet.

    Attributes:
        grant: The resources that the pod holds.
        checkpoints: The states before `state` whose statuses have not been published yet.
        unseen_writes: The resourceVersions of the kubelet's own writes that its watch has not delivered yet.
        owes_final_status: A client has set a final phase, and the containers' ends have not been reported.
        storage_check_at: When the pod is evicted if it still exceeds a storage limit then.
        published: On a board, the result of `build_status_change_key` at the last status write.
        due: Time of the next sync, or None to wait for a change.
        warnings: Annotation problems that were already reported.
        backoff: Seconds to wait before retrying a failed sync.
        resize_due: The next sync must compare the resources in the spec with those that the containers have.
        resume_due: The state was restored, and the runtime has not been given its containers yet.
        volumes: Unique names of the volumes that must be attached for the pod, or None until they are looked up.
        awaits_write: Nothing has been written since an admission attempt failed.
        paused_retries: The time of the last admission attempt and the period of the retries, while they are paused.
    """

    runtime: PodRuntime
    grant: ResourceGrant | None = None
    published: object = None
    due: float | None = 0.0
    state: PodState | None = None
    checkpoints: tuple[PodState, ...] = ()
    unseen_writes: tuple[str, ...] = ()
    owes_final_status: bool = False
    storage_check_at: float | None = None
    pending_events: list[PodLifecycleEvent] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    deleted: bool = False
    backoff: float = INITIAL_RETRY_DELAY
    resize_due: bool = False
    resume_due: bool = False
    volumes: tuple[str, ...] | None = None
    awaits_write: bool = False
    paused_retries: tuple[float, float] = (0.0, 0.0)

    @property
    def cached(self) -> CachedPod:
        return self.runtime.cached

    @property
    def pod(self) -> JsonObject:
        """The latest known revision of the pod."""
        return self.cached.get_object()

    def requeue(self, at: float | None) -> None:
        """Schedule a sync for the time `at`, unless `at` is None or an earlier sync is already scheduled."""
        if at is not None and (self.due is None or at < self.due):
            self.due = at

    def get_allocated_pod(self) -> JsonObject:
        """Return the pod with the resources that it holds in its spec."""
        pod = self.cached.peek_object()
        is_pending = self.resize_due or (self.state is not None and self.state.pending_resize is not None)
        return build_allocated_pod(pod) if is_pending else pod

    def collect_notices(self) -> None:
        """Queue a warning event for each command that the runtime has newly found not to be simulated."""
        notices = self.runtime.pop_notices()
        self.pending_events.extend(PodLifecycleEvent("Warning", unsimulated.REASON, notice) for notice in notices)

    def warn_about_annotations(self) -> None:
        """Queue a warning event for each new annotation problem."""
        problems = validate_sim_annotations("Pod", self.pod["metadata"])
        new = (problem for problem in problems if problem not in self.warnings)
        self.pending_events.extend(PodLifecycleEvent("Warning", "InvalidAnnotation", problem) for problem in new)
        self.warnings = problems
