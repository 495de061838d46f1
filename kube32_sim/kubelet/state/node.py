"""What a kubelet knows about its Node, its heartbeats, its power and its firmware."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import NO_FAULT, NodeFault
from kube32_sim.kubelet.retry import INITIAL_RETRY_DELAY
from kube32_sim.kubelet.state.grant import FreeResources


@dataclass(slots=True)
class NodeState:
    """The Node and its Lease, as the kubelet last saw them. The API objects are replaced, and never modified.

    Attributes:
        node: None until the node is registered, and after it is deleted.
        uid: The UID of the kubelet's Node, even after that is deleted.
        is_displaced: Another client has registered the node's name, so the node is off until its own Node returns.
        fault: The fault in the Node's annotation. The kubelet applies it in its next round.
        watch_revision: The revision of the last watch event.
        heartbeat_revision: The revision of the last routine heartbeat, which the watch does not deliver.
        reported: The allocatable resources in the last report. None forces a report of the full status.
        is_report_deferred: Newly used resources have not been reported yet.
        is_adoption_pending: A fault kept the kubelet from labeling the Node when it started.
        capacity_changes: The extended resources whose new capacity must be copied to `allocatable`.
        boot_id: The ID of a boot that has not been reported yet.
        warnings: The annotation problems that have been reported.
    """

    node: JsonObject | None = None
    uid: str = ""
    is_displaced: bool = False
    lease: JsonObject | None = None
    fault: NodeFault = NO_FAULT
    watch_revision: int = 0
    heartbeat_revision: int = 0
    reported: FreeResources | None = None
    is_report_deferred: bool = False
    is_adoption_pending: bool = False
    capacity_changes: Mapping[str, str | None] = field(default_factory=dict)
    boot_id: str = ""
    warnings: Sequence[str] = ()


@dataclass(slots=True)
class RenewalState:
    """The schedule of the Lease's renewals.

    Attributes:
        renew_at: The time of the next renewal, or None while the kubelet is not renewing the Lease.
        was_routine: The last renewal was written synchronously, without a request.
        requested_at: When the oldest renewal that needs a request became due.
    """

    renew_at: float | None = None
    was_routine: bool = False
    requested_at: float = inf


@dataclass(slots=True)
class ReportState:
    """The schedule of the Node's status reports.

    Attributes:
        is_due: The time of a report has come, and it needs a request.
        is_current: The last report succeeded, and no other is waiting to be sent.
        is_quiet: Nothing has happened on the node since its last heartbeat.
        backoff: Seconds to wait before retrying a failed report.
    """

    report_at: float = 0.0
    is_due: bool = False
    is_current: bool = False
    is_quiet: bool = False
    backoff: float = INITIAL_RETRY_DELAY


class Reset(NamedTuple):
    """When a node was reset, and the termination message of the containers that this ended."""

    at: float
    message: str = ""


@dataclass(slots=True)
class PowerState:
    """The resets of a node.

    Attributes:
        last_reset: The latest reset.
        next_reset_at: The time of the next reset, while the node has the `brownout` fault.
        boot_done_at: The end of the boot in progress. Until then, the node runs and sends nothing.
    """

    last_reset: Reset = field(default=Reset(at=0.0))
    next_reset_at: float | None = None
    boot_done_at: float | None = None

    @property
    def is_booting(self) -> bool:
        return self.boot_done_at is not None


@dataclass(slots=True)
class FirmwareState:
    """The deadlines of a board's firmware update. The current step is in the Node's FirmwareUpdate condition.

    Attributes:
        due: When the update must be checked next.
        step_ends_at: When the download ends, or the new image is confirmed.
        booted_at: When the unconfirmed image began to run.
        is_aborted: The board has been reset while its image was unconfirmed, so it must roll back.
        has_crashed: The `bad-firmware` fault caused that reset. The fault may be gone before the board can report it.
    """

    due: float | None = None
    step_ends_at: float | None = None
    booted_at: float | None = None
    is_aborted: bool = False
    has_crashed: bool = False
