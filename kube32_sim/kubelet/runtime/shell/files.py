"""The virtual file system of a container, which also records which of its parts are unknown."""

from __future__ import annotations

import errno
import os
import posixpath
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

MAX_POD_BYTES = 64 << 20
ENTRY_BYTES = 4096  # what a file or directory costs in addition to its contents

_IMAGE_DIRECTORIES = """
    /bin /dev /etc /home /media /mnt /opt /proc /root /run /sbin /srv /sys /usr/bin /usr/local/bin /usr/sbin
    /var/lib /var/log /var/run
""".split()  # noqa: SIM905
_EMPTY_DIRECTORIES = ("/tmp", "/var/tmp", "/dev/shm")


def create_error(code: int, path: str) -> OSError:
    return OSError(code, os.strerror(code), path)


@dataclass(slots=True)
class Node:
    """A file, directory or symbolic link.

    Attributes:
        data: The contents of a file, or the target of a link.
        writer: The container whose script last wrote the file, or "" if something else did.
        complete: `children` lists the whole directory. Otherwise the image or a real volume may have more entries.
        removed: Names that an incomplete directory certainly does not have, unless they are in `children`.
    """

    kind: Literal["file", "directory", "symlink"]
    mode: int
    modified: float
    data: bytearray = field(default_factory=bytearray)
    children: dict[str, Node] = field(default_factory=dict)
    writer: str = ""
    complete: bool = False
    removed: frozenset[str] = frozenset()

    def measure(self) -> int:
        """Return the bytes that the node and its descendants count toward `MAX_POD_BYTES`."""
        return ENTRY_BYTES + len(self.data) + sum(child.measure() for child in self.children.values())

    def count_bytes(self) -> int:
        return len(self.data) + sum(child.count_bytes() for child in self.children.values())

    def add_directories(self, names: Iterable[str]) -> Node:
        """Return the descendant at a relative path, creating missing directories."""
        node = self
        for name in names:
            if name not in node.children:
                node.children[name] = Node("directory", 0o755, self.modified, complete=node.complete)
            node = node.children[name]
        return node


@dataclass(slots=True)
class Volume:
    """A tree of files.

    Attributes:
        is_known: Returns False if a container that is not run might have written to the volume.
        projected: The files come from API objects, and follow their updates.
    """

    name: str
    root: Node
    is_known: Callable[[], bool] = lambda: True
    projected: bool = False


class Mount(NamedTuple):
    """A volume, or the part of it under `sub_path`, at an absolute path in a container."""

    path: str
    volume: Volume
    sub_path: tuple[str, ...] = ()
    read_only: bool = False


@dataclass(slots=True)
class DiskUsage:
    """The bytes that a pod's containers have written and not removed."""

    used: int = 0

    def add(self, size: int, path: str) -> None:
        if size > 0 and self.used + size > MAX_POD_BYTES:
            raise create_error(errno.ENOSPC, path)
        self.used += size


def split_path(path: str) -> tuple[str, ...]:
    return tuple(name for name in posixpath.normpath(f"/{path}").split("/") if name)


def normalize_path(path: str) -> str:
    return "/" + "/".join(split_path(path))


def is_within(path: str, directory: str) -> bool:
    """Return whether `path` is `directory` or is below it. Both must be normalized."""
    return path == directory or path.startswith(directory.rstrip("/") + "/")


def create_image_root(working_directory: str, now: float) -> Node:
    """Return the directories that every image is assumed to have. Only the temporary ones are known to be empty."""
    root = Node("directory", 0o755, now)
    for path in _EMPTY_DIRECTORIES:
        root.add_directories(split_path(path)).complete = True
    for path in (*_IMAGE_DIRECTORIES, working_directory):
        root.add_directories(split_path(path))
    return root


class ContainerFiles:
    """The files of one attempt of a container.

    Paths are absolute, and symbolic links are not followed. Methods raise OSError as system calls do.
    """

    def __init__(
        self, mounts: Iterable[Mount], working_directory: str, usage: DiskUsage, now: Callable[[], float]
    ) -> None:
        self.mounts = sorted(mounts, key=lambda mount: -len(mount.path))
        self.working_directory = working_directory
        self._usage = usage
        self._now = now

    def find_mount(self, path: str) -> Mount:
        return next(mount for mount in self.mounts if is_within(path, mount.path))

    def stat(self, path: str) -> Node:
        node, missing = self._walk(path)
        if not missing:
            return node
        if self._list_mount_points(path):
            return Node("directory", 0o755, node.modified)
        raise create_error(errno.ENOENT if node.kind == "directory" else errno.ENOTDIR, path)

    def is_known(self, path: str) -> bool:
        """Return whether a missing path, or the listing of a directory, would be the same in a real container."""
        node, missing = self._walk(path)
        if missing[:1] == ("..data",):  # the link through which a kubelet updates a volume's files
            return False
        certain = node.complete or node.kind != "directory" or (bool(missing) and missing[0] in node.removed)
        return certain and self.find_mount(path).volume.is_known()

    def read(self, path: str) -> bytes:
        node = self.stat(path)
        if node.kind != "file":
            raise create_error(errno.EISDIR if node.kind == "directory" else errno.ELOOP, path)
        return bytes(node.data)

    def list(self, path: str) -> list[str]:
        node = self.stat(path)
        if node.kind != "directory":
            raise create_error(errno.ENOTDIR, path)
        return sorted({*node.children, *self._list_mount_points(path)})

    def write(self, path: str, data: bytes, *, append: bool = False, writer: str = "") -> None:
        self._check_writable(path)
        node, missing = self._walk(path)
        if missing:
            node = Node("file", 0o644, self._now(), bytearray(data))
            self._insert(path, node)
        elif node.kind != "file":
            raise create_error(errno.EISDIR, path)
        elif append:
            self._usage.add(len(data), path)
            node.data += data
        else:
            self._usage.add(len(data) - len(node.data), path)
            node.data = bytearray(data)
        node.modified = self._now()
        node.writer = writer

    def make_directory(self, path: str, *, parents: bool = False) -> None:
        node, missing = self._walk(path)
        if not missing:
            if parents and node.kind == "directory":
                return
            raise create_error(errno.EEXIST, path)
        if parents and len(missing) > 1:
            self.make_directory(posixpath.dirname(path), parents=True)
        # `mkdir -p /app` does not empty a directory that the image already has.
        self._insert(path, Node("directory", 0o755, self._now(), complete=self.is_known(path)))

    def symlink(self, target: str, path: str) -> None:
        if not self._walk(path)[1]:
            raise create_error(errno.EEXIST, path)
        self._insert(path, Node("symlink", 0o777, self._now(), bytearray(target.encode())))

    def chmod(self, path: str, mode: int) -> None:
        self._check_writable(path)
        self.stat(path).mode = mode & 0o7777

    def remove(self, path: str, *, recursive: bool = False) -> None:
        node = self.stat(path)
        self._check_writable(path)
        if self.find_mount(path).path == path or self._list_mount_points(path):
            raise create_error(errno.EBUSY, path)
        if node.children and not recursive:
            raise create_error(errno.ENOTEMPTY, path)
        directory, name = posixpath.split(path)
        parent = self.stat(directory)
        del parent.children[name]
        if not parent.complete:
            parent.removed |= {name}
        self._usage.add(-node.measure(), path)

    def rename(self, source: str, target: str) -> None:
        node = self.stat(source)
        if source == target:
            return
        if is_within(target, source):
            raise create_error(errno.EINVAL, target)
        self._check_writable(target)
        self.stat(posixpath.dirname(target))
        if not self._walk(target)[1]:
            self.remove(target)
        self.remove(source, recursive=True)
        self._insert(target, node)

    def _walk(self, path: str) -> tuple[Node, tuple[str, ...]]:
        """Return the last node that exists on the way to a path, and the names that remain after it."""
        mount = self.find_mount(path)
        names = mount.sub_path + split_path(path[len(mount.path) :])
        node = mount.volume.root
        for index, name in enumerate(names):
            child = node.children.get(name)
            if child is None:
                return node, names[index:]
            node = child
        return node, ()

    def _list_mount_points(self, path: str) -> set[str]:
        """Return the names in a directory that lead to a mount."""
        prefix = path.rstrip("/") + "/"
        below = (mount.path[len(prefix) :] for mount in self.mounts if mount.path.startswith(prefix))
        return {relative.split("/")[0] for relative in below if relative}

    def _check_writable(self, path: str) -> None:
        if self.find_mount(path).read_only:
            raise create_error(errno.EROFS, path)

    def _insert(self, path: str, node: Node) -> None:
        self._check_writable(path)
        if path.count("/") > 100:  # `Node.measure` is recursive
            raise create_error(errno.ENAMETOOLONG, path)
        if self.stat(posixpath.dirname(path)).kind != "directory":
            raise create_error(errno.ENOTDIR, path)
        self._usage.add(node.measure(), path)
        # Directories that lead to a mount have no node until something is stored in them.
        parent, missing = self._walk(path)
        parent.add_directories(missing[:-1]).children[missing[-1]] = node
