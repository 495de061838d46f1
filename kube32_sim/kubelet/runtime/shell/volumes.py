"""Create a pod's volumes and mount them in its containers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.quantity import parse_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime.container import Container, PodHandle
from kube32_sim.kubelet.runtime.shell.environment import (
    DataResource,
    PodData,
    expand_references,
    format_hosts_file,
    format_resolver_file,
    get_hostname,
)
from kube32_sim.kubelet.runtime.shell.files import (
    ContainerFiles,
    DiskUsage,
    Mount,
    Node,
    Volume,
    create_image_root,
    normalize_path,
    split_path,
)

_PROJECTED_TYPES = ("configMap", "secret", "downwardAPI", "projected")


def get_termination_log_path(container: JsonObject) -> str:
    return normalize_path(container.get("terminationMessagePath") or "/dev/termination-log")


class PodVolumes:
    """The volumes of one pod. Each is created when a container first mounts it."""

    def __init__(
        self, owner: PodHandle, data: PodData, now: Callable[[], float], is_run: Callable[[str], bool]
    ) -> None:
        """Create the set. `is_run` tells whether the sandbox has seen everything that the named container wrote."""
        self._owner = owner
        self._data = data
        self._now = now
        self._is_run = is_run
        self._volumes: dict[str, Volume] = {}
        self._size_limits: dict[str, int] = {}  # in bytes, of the volumes that have not exceeded theirs yet
        self._usage = DiskUsage()

    async def mount(self, container: Container, variables: Mapping[str, str]) -> ContainerFiles:
        """Return new files for an attempt of a container. Only its volumes outlive the attempt."""
        spec = container.spec
        working_directory = normalize_path(spec.get("workingDir") or "/")
        root = create_image_root(working_directory, container.started_at)
        pod = self._owner.pod
        _add_file(root, "etc/hostname", f"{get_hostname(pod)}\n".encode(), 0o644)
        if not pod["spec"].get("hostNetwork"):  # Otherwise it is a copy of the node's file.
            _add_file(root, "etc/hosts", format_hosts_file(pod, self._owner.pod_ip).encode(), 0o644)
        if resolver := format_resolver_file(pod):
            _add_file(root, "etc/resolv.conf", resolver.encode(errors="replace"), 0o644)
        read_only = bool((spec.get("securityContext") or {}).get("readOnlyRootFilesystem"))
        termination_log = Node("file", 0o666, container.started_at)
        shared_memory = Node("directory", 0o1777, container.started_at, complete=True)
        is_known = partial(self._is_run, container.name)
        mounts = [
            Mount("/", Volume("", root, is_known), read_only=read_only),
            Mount("/dev/shm", Volume("", shared_memory, is_known)),
            Mount(get_termination_log_path(spec), Volume("", termination_log)),
        ]
        for volume_mount in spec.get("volumeMounts") or ():
            mounts.append(await self._create_mount(volume_mount, variables))
        by_path = {mount.path: mount for mount in mounts}
        return ContainerFiles(by_path.values(), working_directory, self._usage, self._now)

    def recount_usage(self) -> None:
        """Give back the space that an ended attempt used outside the pod's volumes."""
        self._usage.used = sum(volume.root.measure() for volume in self._volumes.values() if not volume.projected)

    def measure_empty_dirs(self) -> dict[str, int]:
        names = (name for name in self._volumes if self._find_spec(name).get("emptyDir") is not None)
        return {name: self._volumes[name].root.count_bytes() for name in names}

    def warn_about_size_limits(self) -> None:
        """Warn once about each `emptyDir` that has outgrown its `sizeLimit`."""
        for name, limit in list(self._size_limits.items()):
            # The usage of the whole pod is known without a walk through the volume.
            if self._usage.used > limit and self._volumes[name].root.measure() > limit:
                del self._size_limits[name]
                self._owner.warn(
                    f'volume "{name}" exceeds its sizeLimit, which is not enforced; '
                    "a real node would evict the pod or fail the write"
                )

    async def refresh(self, volume: Volume) -> None:
        """Fill a projected volume from the current ConfigMaps, Secrets and pod."""
        spec = self._find_spec(volume.name)
        settings = next(spec[kind] for kind in _PROJECTED_TYPES if spec.get(kind) is not None)
        root = Node("directory", 0o755, volume.root.modified, complete=True)
        for source in settings.get("sources") or () if spec.get("projected") else (spec,):
            await self._project(source, root, settings.get("defaultMode", 0o644))
        volume.root = root

    async def _create_mount(self, volume_mount: JsonObject, variables: Mapping[str, str]) -> Mount:
        name = volume_mount["name"]
        if name not in self._volumes:
            self._volumes[name] = self._create_volume(name)
        volume = self._volumes[name]
        read_only = volume.projected or bool(volume_mount.get("readOnly"))
        expression = volume_mount.get("subPathExpr") or ""
        sub_path = split_path(volume_mount.get("subPath") or expand_references(expression, variables))
        if sub_path and volume.projected:
            # A mount with a subPath does not follow updates.
            await self.refresh(volume)
            volume = Volume(name, volume.root)
        if volume.root.complete or not read_only:
            volume.root.add_directories(sub_path)
        return Mount(normalize_path(volume_mount["mountPath"]), volume, sub_path, read_only)

    def _create_volume(self, name: str) -> Volume:
        spec = self._find_spec(name)
        root = Node("directory", 0o777, self._now())
        if any(spec.get(kind) is not None for kind in _PROJECTED_TYPES):
            return Volume(name, root, projected=True)
        if limit := parse_value(get_nested(spec, "emptyDir.sizeLimit") or "0"):
            self._size_limits[name] = limit
        # Claims, host paths and other volumes may hold files from before the pod started.
        root.complete = spec.get("emptyDir") is not None
        return Volume(name, root, partial(self._are_writers_run, name))

    def _find_spec(self, name: str) -> JsonObject:
        return next((spec for spec in self._owner.pod["spec"].get("volumes") or () if spec["name"] == name), {})

    def _are_writers_run(self, volume_name: str) -> bool:
        spec = self._owner.pod["spec"]
        return all(
            self._is_run(container["name"])
            for section in ("initContainers", "containers", "ephemeralContainers")
            for container in spec.get(section) or ()
            for mount in container.get("volumeMounts") or ()
            if mount["name"] == volume_name and not mount.get("readOnly")
        )

    async def _project(self, source: JsonObject, root: Node, default_mode: int) -> None:
        """Add the files of one source to `root`, and mark it as incomplete if some of them are unknown."""
        if source.get("downwardAPI") is not None:
            for item in source["downwardAPI"].get("items") or ():
                value = await self._data.read_downward_value(item)
                _add_file(root, item["path"], value.encode(errors="replace"), item.get("mode", default_mode))
            return
        if (projection := source.get("serviceAccountToken")) and (token := await self._data.read_token(projection)):
            _add_file(root, projection["path"], token.encode(), default_mode)
            return
        reference = source.get("configMap") or source.get("secret")
        if reference is None:  # a trust bundle, a certificate, or a token that cannot be issued
            root.complete = False
            return
        resource: DataResource = "configmaps" if source.get("configMap") else "secrets"
        keys = await self._data.read_keys(resource, reference.get("secretName") or reference.get("name", ""))
        items = reference.get("items") or [{"key": key, "path": key} for key in keys or ()]
        available = [item for item in items if keys and item["key"] in keys]
        if (keys is None or len(available) < len(items)) and not reference.get("optional"):
            root.complete = False
        for item in available:
            _add_file(root, item["path"], (keys or {})[item["key"]], item.get("mode", default_mode))


def _add_file(root: Node, path: str, data: bytes, mode: int) -> None:
    *directories, name = split_path(path) or ("",)
    root.add_directories(directories).children[name] = Node("file", mode, root.modified, bytearray(data))
