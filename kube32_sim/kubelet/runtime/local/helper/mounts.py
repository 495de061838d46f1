"""Put a container's volumes on top of the host's files, in a private mount namespace.

A mount needs a mount point, which must not be created on the host. A host directory that lacks one is therefore
*mirrored*: it is covered by a tmpfs, into which each of its entries is mounted.
"""

import ctypes
import os
import re
import stat
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TypedDict

from kube32_sim.kubelet.runtime.local.helper.cleanup import format_mount_label

_MS_RDONLY = 1
_MS_NOSUID_NODEV_NOEXEC = 2 | 4 | 8
_MS_REMOUNT = 32
_MS_BIND = 1 << 12
_MS_MOVE = 1 << 13
_MS_REC = 1 << 14
_MS_UNBINDABLE = 1 << 17
_MS_PRIVATE = 1 << 18
_MS_SLAVE = 1 << 19
_LIBC = ctypes.CDLL(None, use_errno=True)


class Mount(TypedDict):
    """A file or directory of the host, `source`, that appears at the absolute path `target`."""

    source: str
    target: str
    read_only: bool


class View(TypedDict):
    """The files that a program sees.

    Attributes:
        directory: The program's own directory on the host.
        own_files: Where the program sees that directory.
        volumes: What appears below its subdirectory `root`.
        mounts: What appears on top of the host's files.
        kept_paths: Paths of the host that stay readable inside a volume, unless the volume has files there itself.
        required_paths: Those of them without which the program must not start, each with a description.
    """

    directory: str
    own_files: str
    volumes: list[Mount]
    mounts: list[Mount]
    kept_paths: list[str]
    required_paths: dict[str, str]


def is_below(path: str, directory: str) -> bool:
    """Return whether a normalized absolute path is `directory` or inside it."""
    return f"{path}/".startswith(f"{directory.rstrip('/')}/")


def make_directories(path: str | os.PathLike[str]) -> None:
    """Create a directory and its parents. Unlike `os.makedirs`, this does not recurse, so any depth works."""
    current = os.fspath(path)
    missing = []
    while not os.path.isdir(current):
        missing.append(current)
        current = os.path.dirname(current)
    for directory in reversed(missing):
        _create_entry(directory, is_directory=True)


def build_view(view: View) -> None:
    """Change what this process sees. It must have its own mount namespace. Raise OSError with the reason on failure."""
    root = os.path.join(view["own_files"], "root")
    # Open all sources first, because any mount can hide them.
    sources = {mount["source"]: _pin(mount["source"]) for mount in (*view["mounts"], *view["volumes"])}
    own_files = _pin(view["directory"])
    tree = MountTree(view["directory"])
    tree.mirror_devices()
    tree.bind(own_files, view["own_files"], is_own=True)
    read_only = []
    tree.mount_tmpfs(root)
    for mount in view["volumes"]:
        with _explain_failure(mount):
            target = os.path.realpath(root + mount["target"])
            if not is_below(target, root):
                raise OSError("a symbolic link leads it out of the pod's volumes")
            tree.bind(sources[mount["source"]], target, is_own=True)
        if mount["read_only"]:
            read_only.append(target)
    for mount in sorted(view["mounts"], key=lambda mount: os.path.realpath(mount["target"]).split("/")):
        with _explain_failure(mount):
            target = os.path.realpath(mount["target"])
            kept = tree.cover(sources[mount["source"]], target, view["kept_paths"])
            _check_required_paths(view["required_paths"], target, kept)
        if mount["read_only"]:
            read_only.append(target)
    # Make the volumes read-only after all are mounted, because mounting a nested volume creates its mount point inside
    # the outer one.
    for target in read_only:
        _make_read_only(target)


def _check_required_paths(required: Mapping[str, str], target: str, kept: list[str]) -> None:
    for path, description in required.items():
        if is_below(path, target) and not any(is_below(path, entry) for entry in kept):
            raise OSError(f'it would hide {description} "{path}"; move that elsewhere, and change the rule')


@contextmanager
def _explain_failure(mount: Mount) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise OSError(f'cannot mount a volume at "{mount["target"][:200]}": {error.strerror or error}') from None


class MountTree:
    """The mounts of this process. All paths must be absolute, and targets must contain no symbolic links."""

    def __init__(self, directory: str) -> None:
        """Replace the root with a mirror of itself, which is assembled on top of `directory`."""
        # For each mount point, whether files can be created below it without changing the host.
        self._is_own = {"/": True}
        _mount("", "/", _MS_REC | _MS_SLAVE)  # From now on, no mount propagates to the host.
        _mount(format_mount_label(directory), directory, 0, "tmpfs", "mode=755")
        _mount("", directory, _MS_UNBINDABLE)  # Otherwise, the new root would contain a copy of itself.
        for name in _bind_entries("/", directory):
            self._is_own[f"/{name}"] = False
        _mount("", directory, _MS_PRIVATE)
        os.chdir(directory)
        # Linux forbids new user namespaces to a process whose root differs from that of its mount namespace. The
        # program may need them, so move the mirror to the namespace's root before entering it.
        _mount(".", "/", _MS_MOVE)
        os.chroot(".")

    def mirror_devices(self) -> None:
        """Make /dev private, because programs write /dev/termination-log even if their pod names another path."""
        self._mirror("/dev")
        # Linux looks for the `pts` directory next to /dev/ptmx, which fails once that file is a mount of its own. Like
        # runc, give the container its own pseudo-terminals. Few programs need any, so start even if that is forbidden.
        with suppress(OSError):
            _mount("devpts", "/dev/pts", 0, "devpts", "newinstance,ptmxmode=0666")
            _mount("/dev/pts/ptmx", "/dev/ptmx", _MS_BIND)

    def cover(self, source: str, target: str, kept_paths: Iterable[str]) -> list[str]:
        """Mount a volume, but keep the entries of `target` that lead to `kept_paths`. Return those that were kept.

        They become read-only, so that a program that empties its volume does not delete the user's files.
        """
        names = {os.path.relpath(path, target).split("/")[0] for path in kept_paths if is_below(path, target)}
        paths = (os.path.join(target, name) for name in names - {"."})
        originals = {path: _pin(path) for path in paths if os.path.exists(path)}
        self.bind(source, target, is_own=True)
        kept = [path for path in originals if _is_vacant(path)]
        for path in kept:
            self.bind(originals[path], path, is_own=False)
            _make_tree_read_only(path)
        return kept

    def bind(self, source: str, target: str, *, is_own: bool) -> None:
        """Mount a file or directory. With `is_own`, later mount points may be created in it."""
        if target in ("/", "/proc"):
            raise OSError("a container cannot replace that directory")
        if not os.path.lexists(target):
            self._create_mount_point(target, is_directory=os.path.isdir(source))
        _mount(source, target, _MS_BIND | _MS_REC)
        self._is_own = {path: own for path, own in self._is_own.items() if not is_below(path, target)}
        self._is_own[target] = is_own

    def mount_tmpfs(self, target: str) -> None:
        _mount("tmpfs", target, 0, "tmpfs", f"mode={stat.S_IMODE(os.stat(target).st_mode) | 0o700:o}")
        self._is_own[target] = True

    def _create_mount_point(self, target: str, *, is_directory: bool) -> None:
        parent = os.path.dirname(target)
        while not os.path.lexists(parent):
            parent = os.path.dirname(parent)
        innermost = max((path for path in self._is_own if is_below(parent, path)), key=len)
        if not self._is_own[innermost]:
            self._mirror(parent)
        make_directories(os.path.dirname(target))
        _create_entry(target, is_directory=is_directory)

    def _mirror(self, directory: str) -> None:
        original = _pin(directory)
        # If the user cannot enter the directory, as is usual for /root, the program loses nothing by an empty mirror.
        is_accessible = os.access(directory, os.X_OK)
        self.mount_tmpfs(directory)
        for name in _bind_entries(original, directory) if is_accessible else ():
            self._is_own.setdefault(os.path.join(directory, name), False)


def _bind_entries(source: str, target: str) -> list[str]:
    """Make the entries of one directory appear in another, which is empty, and return their names."""
    entries = list(os.scandir(source))
    for entry in entries:
        path = os.path.join(target, entry.name)
        # An entry of /tmp can vanish at any time, and another user's FUSE mount cannot even be examined.
        with suppress(FileNotFoundError, PermissionError):
            if entry.is_symlink():
                os.symlink(os.readlink(entry.path), path)
            else:
                _create_entry(path, is_directory=entry.is_dir())
                _mount(entry.path, path, _MS_BIND | _MS_REC)
    return [entry.name for entry in entries]


def _create_entry(path: str, *, is_directory: bool) -> None:
    with suppress(FileExistsError):  # Another container may be creating the same mount point in a shared volume.
        if is_directory:
            os.mkdir(path)
        else:
            os.close(os.open(path, os.O_CREAT | os.O_EXCL, 0o644))


def _is_vacant(path: str) -> bool:
    """Return whether a path in a volume holds nothing, other than a mount point of an earlier container."""
    if os.path.islink(path):
        return False
    if os.path.isdir(path):
        return not os.listdir(path)
    return not os.path.exists(path) or not os.path.getsize(path)


def _pin(path: str) -> str:
    """Return a path that leads to the same file whatever is mounted later. It is valid until the next `exec`."""
    if sys.platform == "linux":
        return f"/proc/self/fd/{os.open(path, os.O_PATH)}"
    raise OSError("only Linux has mount namespaces")


def _make_read_only(target: str) -> None:
    # In a user namespace, the kernel refuses a remount that would drop one of the host's restrictions.
    restrictions = os.statvfs(target).f_flag & _MS_NOSUID_NODEV_NOEXEC
    _mount("", target, _MS_REMOUNT | _MS_BIND | _MS_RDONLY | restrictions)


def _make_tree_read_only(target: str) -> None:
    """Make a mount and all mounts below it read-only, or raise OSError. A remount affects only a single mount."""
    _mount("", target, _MS_REC | _MS_PRIVATE)  # Otherwise, what the host mounts later would appear here, writable.
    _make_read_only(target)
    for path in sorted(path for path in _list_mount_points() if is_below(path, target)):
        # The list includes mounts that another one hides, which cannot be remounted. Such a path is missing, or lies in
        # an outer mount, which sorts first and is therefore read-only by now.
        if not os.path.exists(path) or os.statvfs(path).f_flag & os.ST_RDONLY:
            continue
        try:
            _make_read_only(path)
        except OSError as error:
            raise OSError(
                f'the host\'s "{path}" cannot be made read-only inside it ({error.strerror}); use another mountPath'
            ) from None


def _list_mount_points() -> list[str]:
    """Return this process's mount points. The kernel writes characters such as a space as octal escapes."""
    with open("/proc/self/mounts", "rb") as table:
        escaped = [os.fsdecode(line.split(b" ")[1]) for line in table]
    return [re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), path) for path in escaped]


def _mount(source: str, target: str, flags: int, kind: str = "", options: str = "") -> None:
    if _LIBC.mount(os.fsencode(source), os.fsencode(target), kind.encode(), ctypes.c_ulong(flags), options.encode()):
        number = ctypes.get_errno()
        raise OSError(number, f"mount: {os.strerror(number)}")
