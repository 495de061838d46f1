"""Track which volumes have known contents, and keep the files of claims and host paths between pods.

Most clusters never run a script, so nothing here needs the shell until one mounts a volume.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, NamedTuple

from kube32_sim.apimachinery.group_resources import CLAIMS, NODES, VOLUMES
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PROJECTED_VOLUME_TYPES
from kube32_sim.apis.core.pod.state import get_claim_name
from kube32_sim.apis.csi import PROVISIONED_BY
from kube32_sim.kubelet.runtime.interface import find_volume
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

if TYPE_CHECKING:
    from kube32_sim.shell import Volume

# The keys in `PodRecord.volumes` of the files that the container runtime shares between a pod's containers. The
# volumes of a manifest cannot have such names.
SHARED_MEMORY = "/dev/shm"
SANDBOX_FILES = "/etc"

_PROVISIONED_PREFIX = "pvc-"  # followed by the UID of the claim, in a PersistentVolume's name

# Nodes have files in these directories, and may have any file below them.
_NODE_DIRECTORIES = (
    *("/bin", "/boot", "/dev", "/etc", "/home", "/lib", "/lib64", "/opt/cni", "/proc", "/root", "/run", "/sbin"),
    *("/sys", "/usr", "/var/log", "/var/run", "/var/lib/calico", "/var/lib/cni", "/var/lib/containerd"),
    *("/var/lib/containers", "/var/lib/docker", "/var/lib/etcd", "/var/lib/kubelet", "/var/local-path-provisioner"),
)
# These directories exist on nodes, but a path below them is taken to be new.
_SCRATCH_DIRECTORIES = ("/media", "/mnt", "/srv", "/tmp", "/var/tmp")

Path = tuple[str, ...]


@dataclass(slots=True, eq=False)
class WritableVolume:
    """A volume that containers can write to.

    Attributes:
        is_known: Nothing that is not simulated could have written to it so far.
        kind: What is at its root. None is a host path that may be either.
        unknown_writers: The IDs of the running containers that are not simulated and have mounted it for writing.
        files: Created when the shell first mounts the volume.
    """

    is_known: bool
    kind: Literal["directory", "file"] | None = "directory"
    unknown_writers: frozenset[str] = frozenset()
    files: Volume | None = None

    def forget(self) -> None:
        """Make the contents unknown."""
        self.is_known = False
        if self.files is not None:
            self.files.has_unknown_writer = bool(self.unknown_writers)
            self.files.forget()

    def set_unknown_writer(self, container_id: str, *, is_running: bool) -> None:
        """Record that a container which is not simulated has started or stopped."""
        others = self.unknown_writers - {container_id}
        self.unknown_writers = others | {container_id} if is_running else others
        self.forget()


class VolumeLocation(NamedTuple):
    """Where the files of a pod's volume are.

    Attributes:
        sub_path: The volume's directory in `volume`, if it is a host path below another one.
        mode: The permission bits of the volume's root when it is created, or None if they are unknown.
        follows_fs_group: The kubelet gives the pod's `fsGroup` access to the files.
    """

    volume: WritableVolume
    sub_path: str = ""
    mode: int | None = None
    follows_fs_group: bool = False


class PersistentVolumes:
    """The claims and host paths of a cluster. Only those that were created while it followed the store start empty."""

    def __init__(self) -> None:
        self._store: Store | None = None
        # The key is the UID of the claim for which the volume was provisioned, or else that of the PersistentVolume.
        self._by_uid: dict[str, WritableVolume] = {}
        self._by_node: dict[str, dict[Path, WritableVolume]] = {}
        self._new_nodes: set[str] = set()

    def follow_store(self, store: Store) -> None:
        self._store = store
        store.subscribe(self._on_event, [NODES, CLAIMS, VOLUMES])

    def forget_all(self) -> None:
        """Make all contents unknown, because another replica may have run the kubelets."""
        for uid in list(self._by_uid):
            self._drop_volume(uid)
        for node in {*self._by_node, *self._new_nodes}:
            self._drop_node(node)

    def find_claim(self, namespace: str, name: str, node: str) -> VolumeLocation | None:
        """Return the volume of a PersistentVolumeClaim that a pod on `node` mounts, or None if it cannot be read."""
        stored = None if self._store is None else self._store.get(CLAIMS, f"{namespace}/{name}")
        if self._store is None or stored is None:
            return None
        claim = stored.get_object()
        bound = self._store.get(VOLUMES, claim["spec"].get("volumeName") or "")
        if bound is None:  # Under the `kube32` profile, nothing binds claims.
            return VolumeLocation(self._ensure_volume(stored.uid), mode=0o777)
        volume = bound.get_object()
        spec = volume["spec"]
        # A recycled volume is emptied between claims, so its files belong to the pair of volume and claim.
        if spec.get("persistentVolumeReclaimPolicy") == "Recycle":
            return VolumeLocation(self._ensure_volume(f"{bound.uid}/{stored.uid}"))
        if spec.get("hostPath") and not _is_provisioned(volume):
            return self.find_host_path(spec["hostPath"], node)
        files = self._ensure_volume(_get_volume_key(volume))
        if not _is_provisioned(volume):
            return VolumeLocation(files, follows_fs_group=True)
        if spec.get("hostPath"):
            return VolumeLocation(files, mode=0o777)  # as the local-path provisioner creates it
        is_disk = not {"ReadWriteMany", "ReadOnlyMany"} & set(spec["accessModes"])
        return VolumeLocation(files, mode=0o755 if is_disk else None, follows_fs_group=is_disk)

    def find_host_path(self, source: JsonObject, node: str) -> VolumeLocation:
        """Return the volume for a `hostPath` source on a node."""
        path = _split_path(source["path"])
        volumes = self._by_node.setdefault(node, {})
        for depth in range(len(path) + 1):
            outer = volumes.get(path[:depth])
            if outer is not None and (depth == len(path) or outer.is_known):
                return VolumeLocation(outer, "/".join(path[depth:]), 0o755 if outer.is_known else None)
        overlapping = [volume for other, volume in volumes.items() if _overlap(path, other)]
        path_type = source.get("type") or ""
        is_new = (
            path_type in ("", "DirectoryOrCreate")
            and node in self._new_nodes
            and not overlapping
            and not _may_exist_on_node(path)
        )
        volume = volumes[path] = WritableVolume(is_known=is_new)
        if not is_new and not path_type.startswith("Directory"):
            volume.kind = "file" if path_type.startswith("File") else None
        # Overlapping host paths are kept as separate file trees, so a write through one would not show in the other.
        # Make all of them unknown instead of giving a wrong answer.
        for other in (*overlapping, volume) if overlapping else ():
            other.set_unknown_writer("an overlapping host path", is_running=True)
        return VolumeLocation(volume, mode=0o755 if is_new else None)

    def _ensure_volume(self, key: str) -> WritableVolume:
        return self._by_uid.setdefault(key, WritableVolume(is_known=False))

    def _on_event(self, event: Event) -> None:
        assert self._store is not None
        stored = event.stored
        is_from_snapshot = stored.revision > self._store.listable_revision
        is_new = event.type == "ADDED" and not is_from_snapshot
        if event.type == "MODIFIED" and not is_from_snapshot:
            return
        if stored.group_resource == NODES:
            self._drop_node(stored.name)
            if is_new:
                self._new_nodes.add(stored.name)
        elif stored.group_resource == VOLUMES:
            if not is_new:
                self._drop_volume(_get_volume_key(stored.get_object()))
        elif is_new:
            spec = stored.get_object()["spec"]
            if not any(spec.get(field) for field in ("volumeName", "dataSource", "dataSourceRef")):
                self._by_uid[stored.uid] = WritableVolume(is_known=True)
        elif stored.get_object()["spec"].get("volumeName") != _PROVISIONED_PREFIX + stored.uid:
            # Drop the files that belong to the claim itself. Those of a provisioned volume are excluded above, because
            # that volume can outlive its claim.
            self._drop_volume(stored.uid)

    def _drop_volume(self, key: str) -> None:
        if volume := self._by_uid.pop(key, None):
            volume.forget()

    def _drop_node(self, name: str) -> None:
        self._new_nodes.discard(name)
        for volume in self._by_node.pop(name, {}).values():
            volume.forget()


def locate_volume(
    pod: JsonObject, name: str, own: dict[str, WritableVolume], persistent: PersistentVolumes, *, starts_empty: bool
) -> VolumeLocation | None:
    """Return where the files of a pod's volume are, or None if they come from API objects.

    A volume that ends with the pod is added to `own`. `starts_empty` says whether a new `emptyDir` is known.
    """
    source = find_volume(pod, name)
    if any(source.get(kind) is not None for kind in PROJECTED_VOLUME_TYPES):
        return None
    node = pod["spec"].get("nodeName", "")
    if source.get("hostPath"):
        return persistent.find_host_path(source["hostPath"], node)
    claim = get_claim_name(pod, source)
    if claim and (location := persistent.find_claim(pod["metadata"]["namespace"], claim, node)):
        return location
    empty_dir = source.get("emptyDir")
    volume = own.setdefault(name, WritableVolume(is_known=starts_empty and empty_dir is not None))
    if empty_dir is None:
        return VolumeLocation(volume)
    return VolumeLocation(volume, mode=0o1777 if empty_dir.get("medium") else 0o777, follows_fs_group=True)


def _is_provisioned(volume: JsonObject) -> bool:
    return PROVISIONED_BY in get_annotations(volume) and get_name(volume).startswith(_PROVISIONED_PREFIX)


def _get_volume_key(volume: JsonObject) -> str:
    if _is_provisioned(volume):
        return get_name(volume).removeprefix(_PROVISIONED_PREFIX)
    return str(volume["metadata"]["uid"])


def _split_path(path: str) -> Path:
    return tuple(name for name in path.split("/") if name not in ("", "."))


def _overlap(first: Path, second: Path) -> bool:
    """Return whether two paths are equal, or one is below the other."""
    return first[: len(second)] == second[: len(first)]


def _may_exist_on_node(path: Path) -> bool:
    in_system_directory = any(_overlap(path, _split_path(directory)) for directory in _NODE_DIRECTORIES)
    return in_system_directory or "/" + "/".join(path) in _SCRATCH_DIRECTORIES
