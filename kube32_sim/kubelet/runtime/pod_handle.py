"""The view of a pod that its containers' programs need."""

from typing import Protocol

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Client
from kube32_sim.kubelet.runtime.interface import RuntimeFeatures
from kube32_sim.kubelet.runtime.pod_notices import PodNotices
from kube32_sim.kubelet.runtime.pod_ports import PodPorts
from kube32_sim.kubelet.runtime.pod_volumes import PodVolumes
from kube32_sim.kubelet.runtime.records import AttemptRecord, PodRecord


class PodHandle(Protocol):
    """A pod on a local node. `pod_runtime.PodRuntime` implements this."""

    record: PodRecord

    @property
    def pod_ip(self) -> str: ...

    @property
    def host_ip(self) -> str: ...

    @property
    def features(self) -> RuntimeFeatures: ...

    @property
    def clock(self) -> Clock: ...

    @property
    def client(self) -> Client:
        """The kubelet's client."""

    @property
    def pod(self) -> JsonObject:
        """The latest revision of the pod. Do not modify it, and do not keep it: decoded pods are large."""

    @property
    def volumes(self) -> PodVolumes: ...

    @property
    def notices(self) -> PodNotices: ...

    @property
    def ports(self) -> PodPorts: ...

    def get_container_spec(self, name: str) -> JsonObject: ...

    def wake(self) -> None:
        """Make the kubelet sync the pod."""

    def note_possible_server(self, record: AttemptRecord) -> None:
        """Report that something which could start a server has been skipped or assumed in an attempt."""

    def notify_files_changed(self) -> None:
        """Report that files have changed, so that exec probes and the disk usage may have changed too."""
