"""The view of a pod that its containers' programs need."""

from typing import Protocol

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Client
from kube32_sim.kubelet.runtime.records import AttemptRecord, PodRecord
from kube32_sim.kubelet.runtime.unsimulated import Notice
from kube32_sim.kubelet.runtime.volumes import VolumeLocation


class PodHandle(Protocol):
    """A pod on a local node. `pod_runtime.PodRuntime` implements this."""

    record: PodRecord

    @property
    def pod_ip(self) -> str: ...

    @property
    def host_ip(self) -> str: ...

    @property
    def clock(self) -> Clock: ...

    @property
    def client(self) -> Client:
        """The kubelet's client."""

    @property
    def pod(self) -> JsonObject:
        """The latest revision of the pod. Do not modify it, and do not keep it: decoded pods are large."""

    def get_container_spec(self, name: str) -> JsonObject: ...

    def find_writable_volume(self, name: str) -> VolumeLocation | None:
        """Return where the files of one of the pod's volumes are, or None if they come from API objects."""

    def list_written_volumes(self, container: str) -> list[VolumeLocation]:
        """Return the volumes that a container mounts for writing, including the pod's /dev/shm."""

    def warn(self, text: str) -> None:
        """Tell the user about a limit of the simulation that affects the pod."""

    def add_notice(self, name: str, subject: str, notice: Notice) -> None:
        """Tell the user what is assumed about a container, once for each subject. The Event needs a `wake`."""

    def wake(self) -> None:
        """Make the kubelet sync the pod."""

    def report_network_probes(self, record: AttemptRecord) -> None:
        """Tell the user which network probes are not sent, and which of a local program's handlers a board ignores."""

    def notify_files_changed(self) -> None:
        """Report that files have changed, so that exec probes and the disk usage may have changed too."""
