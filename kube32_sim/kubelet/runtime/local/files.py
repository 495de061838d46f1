"""Put a pod's volumes into the cluster's temporary directory. No path from a manifest may lead out of it."""

import os
import posixpath
import tempfile
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

from kube32_sim.kubelet.runtime.local.helper.cleanup import remove_tree
from kube32_sim.kubelet.runtime.local.helper.mounts import make_directories
from kube32_sim.kubelet.runtime.local.janitor import DIRECTORY_PREFIX, Janitor
from kube32_sim.kubelet.runtime.local.process import LaunchError
from kube32_sim.kubelet.runtime.scripts.inputs import ProjectedFile
from kube32_sim.kubelet.runtime.volumes import WritableVolume
from kube32_sim.shell.system.volumes import Volume


def join_inside(root: Path, path: str) -> Path:
    """Return where a container's path is, if `root` is its root directory. As there, `..` cannot go above the root."""
    return root / posixpath.normpath(f"/{path}").lstrip("/")


class Workspace:
    """A cluster's temporary directory, which only its user can enter."""

    def __init__(self) -> None:
        self.path = Path(tempfile.mkdtemp(prefix=DIRECTORY_PREFIX)).resolve()
        self._janitor = Janitor(self.path)
        self._volumes: dict[WritableVolume, Path] = {}

    def remove(self) -> None:
        remove_tree(self.path)
        self._janitor.dismiss()

    def create_directory(self, prefix: str) -> Path:
        return Path(tempfile.mkdtemp(prefix=f"{prefix}-", dir=self.path))

    def has_volume(self, volume: WritableVolume) -> bool:
        return volume in self._volumes

    def open_volume(self, volume: WritableVolume) -> Path:
        """Return the path of a volume, after copying what scripts have written since it was last opened.

        A host path gets a private file or directory too, and never the host's files.
        """
        if volume not in self._volumes:
            self._volumes[volume] = self.create_directory("volume")
            if volume.kind == "file":
                self.ensure_file(self._volumes[volume])
        if volume.files is not None:
            self._copy_script_files(volume.files, self._volumes[volume])
        return self._volumes[volume]

    def _copy_script_files(self, files: Volume, directory: Path) -> None:
        pending = [(files.root, directory)]
        while pending:
            node, path = pending.pop()
            if node.kind == "directory":
                self._check(path).mkdir(exist_ok=True)
                pending += [(child, join_inside(path, name)) for name, child in node.children.items() if child]
            elif node.kind == "file" and node.data is not None:
                self._write_file(path, bytes(node.data), 0o644 if node.mode is None else node.mode, node.size)
            elif node.kind == "symlink":
                # The link names a path in the script's container. A copy would lead to that path on the host instead.
                name = "***" if files.holds_secrets else path.name
                raise LaunchError(f'a script has put the symbolic link "{name}" into a volume')

    def remove_volumes(self, volumes: Iterable[WritableVolume]) -> None:
        for volume in volumes:
            if path := self._volumes.pop(volume, None):
                remove_tree(path)

    def open_sub_path(self, volume: Path, sub_path: str) -> Path:
        """Return a file or directory in a volume. If it is missing, create it as a directory."""
        path = self._check(join_inside(volume, sub_path))
        if not path.exists():
            make_directories(path)
        return path

    def ensure_file(self, path: Path, contents: bytes = b"") -> None:
        """Put a file at a path in a volume, unless a file or directory there already has contents."""
        if self._check(path).is_dir() and not any(path.iterdir()):
            path.rmdir()
        if not path.exists() or (contents and not path.stat().st_size):
            self._write_file(path, contents, 0o644, len(contents))

    def link(self, mount_point: Path, source: Path) -> None:
        """Make a file or directory appear at a mount point."""
        make_directories(self._check(mount_point.parent))
        if mount_point.is_dir() and not mount_point.is_symlink():
            mount_point.rmdir()
        mount_point.unlink(missing_ok=True)
        mount_point.symlink_to(source)

    def write_projection(self, mount_point: Path, files: Iterable[ProjectedFile], sub_path: str = "") -> set[Path]:
        """Write the files of a projected volume, or those at or below `sub_path`, and return their paths."""
        written = set()
        for file in files:
            name = PurePosixPath(file.path)
            if name.is_relative_to(sub_path) and file.data is not None:
                path = join_inside(mount_point, str(name.relative_to(sub_path)))
                self._write_file(path, file.data, file.mode, len(file.data))
                written.add(path)
        if not written:
            make_directories(self._check(mount_point))
        return written

    def remove_file(self, path: Path) -> None:
        (self._check(path.parent) / path.name).unlink(missing_ok=True)

    def _write_file(self, path: Path, data: bytes, mode: int, size: int) -> None:
        """Replace a file atomically, because a program may be reading it."""
        if path.parent != self.path:  # A volume that is a single file lies directly in the workspace.
            make_directories(self._check(path.parent))
        descriptor, temporary = tempfile.mkstemp(dir=self.path)
        with open(descriptor, "wb") as file:
            file.write(data)
            file.truncate(size)
        # The program runs as the file's owner, even if it would read the file through its group in a real container. So
        # the owner always needs read permission.
        os.chmod(temporary, mode & 0o777 | 0o400)
        os.replace(temporary, path)

    def _check(self, path: Path) -> Path:
        """Return a path, unless a link that a program has left in a volume leads it out of the workspace."""
        if self.path not in Path(os.path.realpath(path)).parents:
            raise LaunchError(f'a symbolic link leads "{path.name}" out of the pod\'s volumes')
        return path
