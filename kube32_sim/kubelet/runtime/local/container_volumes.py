"""Create and update the files of the volumes that one local program mounts."""

import os
import posixpath
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from importlib import resources
from math import inf
from pathlib import Path, PurePosixPath

from kube32_sim.apimachinery.clock.timers import Callback, do_nothing
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.token_volume import TOKEN_MOUNT_PATH, should_mount_token
from kube32_sim.client import SERVICE_ACCOUNTS
from kube32_sim.client.kubeconfig import Access
from kube32_sim.kubelet.runtime.interface import find_container, find_volume, iter_containers
from kube32_sim.kubelet.runtime.local.files import Workspace, join_inside
from kube32_sim.kubelet.runtime.local.helper.mounts import Mount, is_below
from kube32_sim.kubelet.runtime.local.process import LaunchError
from kube32_sim.kubelet.runtime.mounted_sources import SourceKey, list_mounted_sources
from kube32_sim.kubelet.runtime.pod_data import PodData
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.references import expand_references
from kube32_sim.kubelet.runtime.scripts.inputs import ProjectedFile, Projection
from kube32_sim.kubelet.runtime.scripts.projections import read_projection
from kube32_sim.kubelet.runtime.unsimulated import format_message

# Many clients read their token only once, and a test may advance the clock by years. The token still ends with its pod.
TOKEN_SECONDS = 1 << 32


class LocalPodData(PodData):
    """Reads a pod's data like `PodData`, except that tokens do not expire and Services have no addresses."""

    async def read_token(self, source: JsonObject) -> str | None:
        return await super().read_token({**source, "expirationSeconds": TOKEN_SECONDS})

    async def _read_service_variables(self, started: AttemptRecord | None) -> dict[str, str]:
        # A cluster IP may belong to a real cluster on the user's network, so keep only the ports. The API server does
        # not listen on the port of its Service, so `LocalProgram` sets that variable.
        return {
            name: value
            for name, value in (await super()._read_service_variables(started)).items()
            if "_SERVICE_PORT" in name and value.isdigit() and not name.startswith("KUBERNETES_SERVICE_PORT")
        }


def get_mount_target(mount: JsonObject) -> str:
    """Return the normalized, absolute path of an entry of `volumeMounts`."""
    return str(join_inside(Path("/"), mount["mountPath"]))


def is_in_volume(container: JsonObject, path: str) -> bool:
    """Return whether a normalized, absolute path is inside a volume that the container mounts."""
    return any(is_below(path, get_mount_target(mount)) for mount in container.get("volumeMounts") or ())


@dataclass(slots=True)
class _MountedProjection:
    """A mount that follows updates. `paths` are the files to which `contents` were last written."""

    volume: str
    mount_point: Path
    contents: Projection
    paths: set[Path]


class ContainerVolumes:
    """The volumes of one attempt."""

    def __init__(self, owner: PodHandle, name: str, workspace: Workspace, *, has_namespaces: bool) -> None:
        self._owner = owner
        self._workspace = workspace
        self._has_namespaces = has_namespaces
        self._data = LocalPodData(owner)
        self._namespace: str = owner.pod["metadata"]["namespace"]
        self._spec, self._kind = find_container(owner.pod, name)
        self._sources = list_mounted_sources(owner.pod)
        self._writable: dict[str, Path] = {}  # the directory of each volume that is not a projection, by name
        self._projections: list[_MountedProjection] = []
        self._cancel_timer: Callback = do_nothing

    def open(self, is_local: Callable[[JsonObject], bool]) -> None:
        """Copy what scripts have written to the volumes. `is_local` says whether a container is a local program."""
        for mount in self._spec.get("volumeMounts") or ():
            name = mount["name"]
            if location := self._owner.volumes.find_writable(name):
                if not location.volume.is_known and not self._workspace.has_volume(location.volume):
                    self._warn(f'its volume "{name}" may lack files, because the contents are unknown')
                if self._is_read_only(mount) and not self._has_namespaces:
                    self._warn(f"it can write to {mount['mountPath']}, because readOnly is not enforced on the host")
                for writer in self._list_simulated_writers(name, is_local):
                    self._warn(f'it does not see what the simulated container {writer} writes to the volume "{name}"')
                self._writable[name] = join_inside(self._workspace.open_volume(location.volume), location.sub_path)

    def check_mount_paths(self, stand_in: str | None) -> None:
        """Raise LaunchError if the program would take the user's files for a writable volume.

        `stand_in` is the host's directory in which the program runs instead of the container's `workingDir`, or None
        if the user has chosen that directory, or the program runs in a volume.
        """
        for mount in self._spec.get("volumeMounts") or ():
            if mount["name"] not in self._writable or self._is_read_only(mount):
                continue
            target = get_mount_target(mount)
            # Many manifests mount an emptyDir at /tmp, and programs expect to share that directory with others.
            if not self._has_namespaces and target != "/tmp" and os.path.lexists(target):
                raise LaunchError(
                    f'the volume "{mount["name"]}" cannot be mounted without namespaces, so the program would change '
                    f'the host\'s own "{target}"; enable namespaces, use another mountPath, or accept this with '
                    "`volumes: ignore` in the rule"
                )
            # With `workingDir: /app` and a volume at /app/data, a program expects ./data to be the volume.
            working_dir = self._spec.get("workingDir")
            if stand_in and working_dir and PurePosixPath(target).is_relative_to(working_dir):
                relative = posixpath.relpath(target, working_dir)
                if os.path.lexists(os.path.join(stand_in, relative)):
                    raise LaunchError(
                        f'the program runs in "{stand_in}", where "./{relative}" is the host\'s own and not the volume '
                        f'"{mount["name"]}"; set the rule\'s working directory, or accept this with `volumes: ignore`'
                    )

    def check_device_paths(self, working_dir: str) -> None:
        """Raise LaunchError if the program would take a file or disk of the host for a block volume."""
        for device in self._spec.get("volumeDevices") or ():
            path = Path(working_dir, device["devicePath"])  # Only a Linux node rejects a relative path.
            if os.path.lexists(path):
                raise LaunchError(
                    f'the block volume "{device["name"]}" in volumeDevices is not simulated, so the program would use '
                    f'the host\'s own "{path}"; use volumeMounts instead, or an unused devicePath below /dev'
                )
            self._warn(f'it has no device at "{path}", because a local program gets no volumeDevices')

    def create_working_dir(self, mounts: Sequence[Mount], path: str) -> Path:
        """Create a directory in the innermost volume that contains it, as runc does. Return its path on the host."""
        mount = next(mount for mount in reversed(mounts) if is_below(path, mount["target"]))
        return self._workspace.open_sub_path(Path(mount["source"]), posixpath.relpath(path, mount["target"]))

    async def create_mounts(self, root: Path, variables: Mapping[str, str]) -> list[Mount]:
        """Put the volumes below `root`, and return their mounts, the outer ones first."""
        mounts: list[Mount] = []
        for mount in sorted(self._spec.get("volumeMounts") or (), key=lambda mount: get_mount_target(mount).split("/")):
            name = mount["name"]
            target = get_mount_target(mount)
            sub_path = mount.get("subPath") or expand_references(mount.get("subPathExpr") or "", variables)
            path = join_inside(root, target)
            # The path of a nested mount lies in the outer volume, which other containers may share. To keep its files
            # from them, store those elsewhere if namespaces can mount them into place.
            if self._has_namespaces and any(is_below(target, outer["target"]) for outer in mounts):
                path = root.with_name(f"mount-{len(mounts)}")
            if name in self._writable:
                self._workspace.link(path, self._open_writable(name, sub_path, target))
            else:
                await self._project(name, path, sub_path)
            read_only = name not in self._writable or self._is_read_only(mount)
            mounts.append(Mount(source=str(path), target=target, read_only=read_only))
        self.schedule_update()  # A source may have changed between the container's start and now.
        return mounts

    def _open_writable(self, name: str, sub_path: str, target: str) -> Path:
        """Return the file or directory to mount at `target`. A host path is the simulated node's, never the user's."""
        path = self._workspace.open_sub_path(self._writable[name], sub_path)
        host_path = find_volume(self._owner.pod, name).get("hostPath")
        if not host_path:
            return path
        # A manifest need not give the type of a host path, but only a file can be mounted where the host has one.
        covers_file = os.path.exists(target) and not os.path.isdir(target)
        if target == "/etc/localtime":
            # Many manifests mount this file, and time zone libraries fail if it is empty. Nodes use UTC.
            self._workspace.ensure_file(path, resources.files("tzdata").joinpath("zoneinfo/UTC").read_bytes())
        elif covers_file or (host_path.get("type") or "").startswith("File"):
            self._workspace.ensure_file(path)
        return path

    async def create_token_mount(self, path: Path, access: Access) -> Mount | None:
        """Write the in-cluster files to `path` if admission has not mounted them, as under the `kube32` profile."""
        if TOKEN_MOUNT_PATH in map(get_mount_target, self._spec.get("volumeMounts") or ()):
            return None
        spec = self._owner.pod["spec"]
        name = spec.get("serviceAccountName") or "default"
        try:
            account = await self._owner.client.get(SERVICE_ACCOUNTS, self._namespace, name)
        except ApiError as error:
            raise LaunchError(error.message) from None
        if not should_mount_token(spec, account):
            return None
        files = {"token": access.token.encode(), "ca.crt": access.ca, "namespace": self._namespace.encode()}
        self._workspace.write_projection(path, [ProjectedFile(key, data, 0o644) for key, data in files.items()])
        return Mount(source=str(path), target=TOKEN_MOUNT_PATH, read_only=True)

    def close(self) -> None:
        """Stop following updates."""
        self._projections.clear()
        self._cancel_timer()

    def mounts(self, namespace: str, source: SourceKey) -> bool:
        """Return whether the program's pod has a volume with files from a ConfigMap or Secret."""
        return namespace == self._namespace and source in self._sources

    def schedule_update(self) -> None:
        """Make the projected files show what the pod saw at its latest sync. Like a kubelet, skip `subPath` mounts."""
        if self._projections:
            self._owner.clock.spawn(self._update_projections(), "update of local volumes")

    async def _update_projections(self) -> None:
        clock = self._owner.clock
        self._cancel_timer()
        # A change to a ConfigMap or Secret reaches the volume at the pod's next periodic sync, at `held.until`. The
        # kubelet sets no timer for those syncs, so set one here to rewrite the files at that time.
        pending = [held.until for held in self._owner.record.held_sources.values() if clock.now() < held.until < inf]
        if pending and self._projections:
            self._cancel_timer = clock.call_at(min(pending), self.schedule_update)
        for mounted in tuple(self._projections):
            projection = await read_projection(self._data, self._owner, mounted.volume)
            # Many programs reload when a file is written, so leave an unchanged volume alone, as a kubelet does.
            if not self._projections or not projection.is_complete or projection == mounted.contents:
                continue
            try:
                written = self._workspace.write_projection(mounted.mount_point, projection.files)
                for path in mounted.paths - written:
                    self._workspace.remove_file(path)
                mounted.paths = written
                mounted.contents = projection
            except (LaunchError, OSError) as error:
                self._warn(f'its volume "{mounted.volume}" cannot be updated: {error}')

    def _is_read_only(self, mount: JsonObject) -> bool:
        volume = find_volume(self._owner.pod, mount["name"])
        return bool(mount.get("readOnly") or get_nested(volume, "persistentVolumeClaim.readOnly"))

    def _list_simulated_writers(self, volume: str, is_local: Callable[[JsonObject], bool]) -> list[str]:
        """Return the containers that can write to a volume while this one runs, and are not local programs."""
        pod = self._owner.pod
        return [
            spec["name"]
            for spec, kind in iter_containers(pod)
            if (kind == "sidecar" or kind == self._kind == "container") and not is_local(spec)
            if any(mount["name"] == volume and not mount.get("readOnly") for mount in spec.get("volumeMounts") or ())
        ]

    async def _project(self, name: str, mount_point: Path, sub_path: str) -> None:
        projection = await read_projection(self._data, self._owner, name)
        if not projection.is_complete:
            self._warn(f'its volume "{name}" lacks files, because a source is missing or not simulated')
        files = self._workspace.write_projection(mount_point, projection.files, posixpath.normpath(sub_path))
        if not sub_path:
            self._projections.append(_MountedProjection(name, mount_point, projection, files))

    def _warn(self, text: str) -> None:
        self._owner.notices.warn(format_message(self._spec["name"], text))
