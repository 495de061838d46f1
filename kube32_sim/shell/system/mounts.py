"""Resolve a container's paths through its mounts and symbolic links."""

import errno
from collections.abc import Iterable
from typing import NamedTuple

from kube32_sim.shell.errors import NotSimulated, quote
from kube32_sim.shell.system.image import User
from kube32_sim.shell.system.limits import exceeded
from kube32_sim.shell.system.permissions import EXECUTE, is_permitted
from kube32_sim.shell.system.volumes import Mount, Node, Volume, split_path
from kube32_sim.shell.text import from_unicode

UNKNOWN_DIRECTORY = "/\0"
"""Stands for a working directory that only the image knows. No script can spell it."""

DEVICES = ("null", "zero", "random", "urandom")
_MAX_NAME_BYTES = 255
_MAX_PATH_BYTES = 4095
_MAX_DEPTH = 64
_MAX_LINKS = 8

# These are Linux's messages. `os.strerror` would give those of the host, which may be another system.
_MESSAGES = {
    errno.EPERM: "Operation not permitted",
    errno.ENOENT: "No such file or directory",
    errno.EBADF: "Bad file descriptor",
    errno.EACCES: "Permission denied",
    errno.EBUSY: "Device or resource busy",
    errno.EEXIST: "File exists",
    errno.EXDEV: "Invalid cross-device link",
    errno.ENOTDIR: "Not a directory",
    errno.EISDIR: "Is a directory",
    errno.EINVAL: "Invalid argument",
    errno.ENOSPC: "No space left on device",
    errno.EROFS: "Read-only file system",
    errno.ENAMETOOLONG: "File name too long",
    errno.ENOTEMPTY: "Directory not empty",
}


def create_error(code: int) -> OSError:
    return OSError(code, _MESSAGES[code])


def quote_path(path: str) -> str:
    """Return an absolute path for a message. One in an unknown working directory is shown as a relative path."""
    return quote("." if path == UNKNOWN_DIRECTORY else path.removeprefix(UNKNOWN_DIRECTORY + "/"))


def unknown_path(path: str, aspect: str = "the file") -> NotSimulated:
    return NotSimulated(f"it needs {aspect} {quote_path(path)}, which is unknown")


class StaleVolumeError(Exception):
    """A lookup has entered a volume that must be filled first."""

    def __init__(self, volume: Volume) -> None:
        self.volume = volume


class Binding(NamedTuple):
    """A mount, with the node that its `sub_path` led to."""

    volume: Volume
    root: Node
    is_read_only: bool


class Location(NamedTuple):
    """The result of a lookup.

    Attributes:
        names: The path without links.
        node: None if the path is absent or unknown.
        parent: The last directory on the way that is known to exist.
        missing: The number of names after `parent` that have no node. More than one only if the path is unknown.
    """

    names: tuple[str, ...]
    node: Node | None
    parent: Node
    binding: Binding
    missing: int = 0
    is_known: bool = True

    @property
    def path(self) -> str:
        return "/" + "/".join(self.names)


class MountTable:
    """The mounts of one container.

    Attributes:
        visited_entries: Counts the directory entries that have been looked up or listed, so that callers can charge
            steps for that work.
    """

    def __init__(self, mounts: Iterable[Mount], working_directory: str | None) -> None:
        self.bindings: dict[tuple[str, ...], Binding] = {}
        self.visited_entries = 0
        for mount in sorted(mounts, key=lambda mount: len(split_path(mount.path))):
            names = split_path(from_unicode(mount.path))
            if names:
                self._create_directory(names[:-1])
            volume = mount.volume
            root = volume.ensure_directory(split_path(from_unicode(mount.sub_path)), volume.root.mode)
            # The mount point's parent may be reached through a link, such as /var/run.
            self.bindings[self._follow_links(names)] = Binding(volume, root, mount.is_read_only)
        self._create_directory(split_path(working_directory or UNKNOWN_DIRECTORY))
        self.volumes = tuple(dict.fromkeys(binding.volume for binding in self.bindings.values()))
        image = self.bindings[()].volume
        for name in ("dev", "proc", "sys"):
            image.ensure_directory((name,)).is_complete = False
        image.ensure_directory(("dev",)).children.update(dict.fromkeys(DEVICES, Node("device", 0o666)))

    def list_mount_points(self, directory: tuple[str, ...]) -> list[str]:
        return [names[-1] for names in self.bindings if names and names[:-1] == directory]

    def resolve(self, path: str, user: User, *, follow: bool = True) -> Location:
        """Look up an absolute path. Only its last name may be absent; otherwise raise OSError as Linux does."""
        if len(path) > _MAX_PATH_BYTES:
            raise create_error(errno.ENAMETOOLONG)
        binding = self.bindings[()]
        trail = [Location((), binding.root, binding.root, binding)]
        pending = path.split("/")[::-1]
        links = 0
        while pending:
            name = pending.pop()
            self.visited_entries += 1
            current = trail[-1]
            if current.node is None:
                if name and current.is_known:
                    raise create_error(errno.ENOENT)
                if name == "..":
                    raise unknown_path(path)
                if name not in ("", "."):
                    trail.append(current._replace(names=(*current.names, name), missing=current.missing + 1))
            elif current.node.kind != "directory":
                raise create_error(errno.ENOTDIR)
            elif name == "..":
                if current.path == UNKNOWN_DIRECTORY:
                    raise NotSimulated("it needs the image's working directory, which is unknown")
                trail = trail[:-1] or trail
            elif name not in ("", "."):
                child = self._find_child(current, current.node, name, user)
                if child.node and child.node.kind == "symlink" and (follow or pending):
                    links += 1
                    if links > _MAX_LINKS:
                        raise exceeded(f"{_MAX_LINKS} symbolic links in a path")
                    if child.node.data is None:
                        raise unknown_path(child.path)
                    target = child.node.data.decode("latin-1")
                    trail = trail[:1] if target.startswith("/") else trail
                    pending.extend(reversed(target.split("/")))
                else:
                    trail.append(child)
            if len(trail) > _MAX_DEPTH or len(pending) > 4 * _MAX_DEPTH:
                raise exceeded(f"{_MAX_DEPTH} directories in a path")
        return trail[-1]

    def _find_child(self, current: Location, directory: Node, name: str, user: User) -> Location:
        if not is_permitted(user, directory, EXECUTE):
            raise create_error(errno.EACCES)
        if len(name) > _MAX_NAME_BYTES:
            raise create_error(errno.ENAMETOOLONG)
        names = (*current.names, name)
        if binding := self.bindings.get(names):
            if binding.volume.is_stale:
                raise StaleVolumeError(binding.volume)
            return Location(names, binding.root, directory, binding)
        node = directory.children.get(name)
        if node is not None and node.kind != "unknown":
            return Location(names, node, directory, current.binding)
        is_absent = node is None and (directory.is_complete or name in directory.children)
        is_known = is_absent and not current.binding.volume.has_unknown_writer
        return Location(names, None, directory, current.binding, missing=1, is_known=is_known)

    def _follow_links(self, names: tuple[str, ...]) -> tuple[str, ...]:
        try:
            return self.resolve("/" + "/".join(names), User()).names if names else ()
        except OSError, NotSimulated, StaleVolumeError:
            return names

    def _create_directory(self, names: tuple[str, ...]) -> None:
        """Create a directory and its parents in the volume that contains them, as a container runtime does."""
        for end in range(1, len(names) + 1):
            path = self._follow_links(names[:end])
            depth = next(depth for depth in range(len(path), -1, -1) if path[:depth] in self.bindings)
            binding = self.bindings[path[:depth]]
            binding.volume.ensure_directory(path[depth:], start=binding.root)
