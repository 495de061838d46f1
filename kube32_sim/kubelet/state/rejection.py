"""The reasons for which a kubelet refuses to start a pod, for now or for good."""

from dataclasses import dataclass, field

BUS_IN_USE = "BusInUse"
CAPABILITY_FAILURE = "CapabilityAdmissionFailed"
CONFIG_ERROR = "CreateContainerConfigError"
CREATE_ERROR = "CreateContainerError"
IMAGE_ERROR = "ErrImagePull"
INSUFFICIENT_MEMORY = "InsufficientMemory"
FAILED_MOUNT = "FailedMount"
FAILED_DEVICES = "FailedPrepareDynamicResources"
FAILED_SANDBOX = "FailedCreatePodSandBox"
CONTAINER_CREATING = "ContainerCreating"
RESIZE_DEFERRED = "Deferred"
RESIZE_INFEASIBLE = "Infeasible"
# A pod that is blocked for one of these reasons has no sandbox yet. The reason appears only in an Event, and the status
# just shows PodReadyToStartContainers as False.
SANDBOX_REASONS = (FAILED_MOUNT, FAILED_DEVICES, FAILED_SANDBOX)
# A pod that waits for its volumes is synced as soon as they are attached. Nothing triggers a sync if a volume stops
# requiring attachment, so the kubelet also checks again at this interval.
ATTACHMENT_RETRY_SECONDS = 120.0
RETRY_SECONDS = {
    FAILED_MOUNT: 2.0,
    FAILED_DEVICES: 2.0,
    FAILED_SANDBOX: 10.0,
    INSUFFICIENT_MEMORY: 5.0,
    BUS_IN_USE: 5.0,
    CONFIG_ERROR: 10.0,
}
"""Retry delays for the rejection reasons that leave a pod waiting. Any other reason fails the pod."""


@dataclass(frozen=True, slots=True)
class Rejection:
    """The reason and message for a pod that cannot run. `container` is set if one container is the cause.

    A pod that `awaits_attachment` gets no Event, and is admitted again as soon as its volumes are attached.
    `until` is the Unix time at which the cause ends by itself, if it does.
    `detail` is the message without its prefix, if it has one such as "Pod was rejected: ".
    """

    reason: str
    message: str
    container: str = ""
    awaits_attachment: bool = False
    until: float | None = None
    detail: str = field(default="", compare=False)

    @property
    def summary(self) -> str:
        """The rejection reason, followed by the detailed cause in parentheses if it concerns hardware."""
        cause = self.detail or self.message
        return f"{self.reason} ({cause})" if self.reason in (CAPABILITY_FAILURE, BUS_IN_USE) else self.reason


def build_admission_rejection(reason: str, detail: str) -> Rejection:
    """Return a rejection in the words of upstream's kubelet, whose status adds a prefix to the text of the Event."""
    return Rejection(reason, f"Pod was rejected: {detail}", detail=detail)
