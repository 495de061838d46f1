"""Keep track of the files in one pod's volumes."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Protocol

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime import network_files
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.runtime.interface import DiskUsage, RuntimeFeatures, find_volume, iter_containers
from kube32_sim.kubelet.runtime.records import AttemptRecord, PodRecord
from kube32_sim.kubelet.runtime.volumes import (
    SANDBOX_FILES,
    SHARED_MEMORY,
    PersistentVolumes,
    VolumeLocation,
    WritableVolume,
    locate_volume,
)

# A log counts toward ephemeral storage only up to this size, at which upstream rotates and compresses it.
MAX_LOG_FILE_BYTES = 10 << 20


class HostVolumes(Protocol):
    """The copies of volumes that local programs have on the host. See `LocalPrograms`."""

    def update_volumes(self, pod_uid: str) -> None: ...

    def remove_volumes(self, volumes: Iterable[WritableVolume]) -> None: ...


@dataclass(slots=True)
class PodVolumes:
    """The volumes of one revision of a pod. Their state is in `record`."""

    uid: str
    cached: CachedPod
    record: PodRecord
    features: RuntimeFeatures
    persistent: PersistentVolumes
    local_programs: HostVolumes | None

    def find_writable(self, name: str) -> VolumeLocation | None:
        """Return where the files of one of the pod's volumes are, or None if they come from API objects."""
        pod = self.cached.peek_object()
        # If this node does not run all of the pod's containers, give a new volume unknown contents instead of none. A
        # script may rely on files that the skipped containers would have written.
        has_others = len(pod["spec"]["containers"]) > 1 or "initContainers" in pod["spec"]
        has_skipped_containers = has_others and not self.features.runs_all_containers
        return locate_volume(pod, name, self.record.volumes, self.persistent, starts_empty=not has_skipped_containers)

    def list_written(self, container: str) -> list[VolumeLocation]:
        """Return the volumes that a container mounts for writing, including the pod's /dev/shm."""
        mounts = self.cached.find_container(container)[0].get("volumeMounts") or ()
        locations = (self.find_writable(mount["name"]) for mount in mounts if not mount.get("readOnly"))
        written = [location for location in locations if location is not None]
        # Every container can also write to the pod's /dev/shm. That volume may not exist yet, because it is created
        # only when a script first needs it.
        if shared_memory := self.record.volumes.get(SHARED_MEMORY):
            written.append(VolumeLocation(shared_memory))
        return written

    def forget_written(self, container: str) -> None:
        """Make the contents of the volumes unknown that a container could have written to."""
        for location in self.list_written(container):
            location.volume.forget()

    def set_unknown_writer(self, record: AttemptRecord, *, is_running: bool) -> None:
        """Record that a program which the shell does not run has started or ended, and may write to any file."""
        record.forget_files()
        for location in self.list_written(record.attempt.name):
            location.volume.set_unknown_writer(record.attempt.container_id, is_running=is_running)

    def sync(self, now: float) -> None:
        """Show the current ConfigMaps, Secrets, labels and annotations in the pod's volumes."""
        self.record.sync_volumes(now)
        if self.local_programs is not None:
            self.local_programs.update_volumes(self.uid)

    def rewrite_hosts_file(self) -> None:
        """Undo the containers' changes to the pod's /etc/hosts, as the kubelet does before it starts any of them."""
        sandbox = self.record.volumes.get(SANDBOX_FILES)
        if sandbox is not None and sandbox.files is not None:
            text = network_files.format_hosts_file(self.cached.peek_object(), self.record.pod_ip)
            sandbox.files.overwrite_file("hosts", None if text is None else text.encode(errors="replace"))

    def measure_disk_usage(self) -> DiskUsage:
        """Return the size of scripts' files and of logs. The kubelet is woken when it changes, if the pod limits it."""
        pod = self.cached.peek_object()
        volumes = {name: volume.files for name, volume in self.record.volumes.items() if volume.files is not None}
        return DiskUsage(
            {name: files.used for name, files in volumes.items() if "emptyDir" in find_volume(pod, name)},
            {name: _measure_container(record) for name, record in self.record.attempts.items()},
        )

    def release(self) -> None:
        """Free the pod's files."""
        for volume in self.record.volumes.values():
            volume.forget()
        if self.local_programs is not None:
            self.local_programs.remove_volumes(self.record.volumes.values())
        self.record.volumes.clear()


def limits_disk_usage(pod: JsonObject) -> bool:
    if any(get_nested(volume, "emptyDir.sizeLimit") for volume in pod["spec"].get("volumes") or ()):
        return True
    return any("ephemeral-storage" in (get_nested(spec, "resources.limits") or ()) for spec, _ in iter_containers(pod))


def _measure_container(record: AttemptRecord) -> int:
    return min(record.log_bytes, MAX_LOG_FILE_BYTES) + (0 if record.shell is None else record.shell.root.used)
