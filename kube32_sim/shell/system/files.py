"""The system calls for files."""

import errno
import functools
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any, Concatenate, Literal, NamedTuple

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.system import permissions
from kube32_sim.shell.system.assumptions import Assumptions
from kube32_sim.shell.system.image import Identity, User
from kube32_sim.shell.system.limits import MAX_VOLUME_BYTES, exceeded
from kube32_sim.shell.system.meter import Meter, pause
from kube32_sim.shell.system.mounts import (
    Location,
    MountTable,
    StaleVolumeError,
    create_error,
    quote_path,
    unknown_path,
)
from kube32_sim.shell.system.permissions import EXECUTE, READ, WRITE
from kube32_sim.shell.system.volumes import ENTRY_BYTES, Kind, Node, Volume, split_path

OpenMode = Literal["read", "write", "append"]

_SET_GROUP_ID = 0o2000
_STICKY = 0o1000
_SET_USER_ID = 0o4000
# A system call costs one more step for this many directory entries that it looks up or lists.
_ENTRIES_PER_STEP = 12
_KERNEL_DIRECTORIES = ("dev", "proc", "sys")
# A plain `mkdir` of an unknown path is assumed to succeed, except for these. Many images have them already, and `mkdir`
# would then fail.
_USUAL_DIRECTORIES = (
    *("/app", "/bin", "/etc/ssl", "/home", "/lib", "/media", "/mnt", "/opt", "/root", "/run", "/sbin", "/srv", "/usr"),
    *("/usr/bin", "/usr/lib", "/usr/local", "/usr/local/bin", "/usr/share"),
    *("/var", "/var/cache", "/var/lib", "/var/log", "/var/run", "/var/tmp"),
)


class Stat(NamedTuple):
    """A file's path without links, and its attributes. None means unknown; an unknown mode includes the owner."""

    path: str
    kind: Kind
    mode: int | None
    uid: Identity
    gid: Identity
    size: int | None
    modified: float | None


class OpenFile(NamedTuple):
    """What a handle refers to."""

    volume: Volume
    node: Node
    path: str


@dataclass(slots=True)
class FileAccess:
    """What the processes of one session share to reach files.

    Attributes:
        assumed: What the current system call has assumed about a directory, or "".
    """

    mounts: MountTable
    user: User
    meter: Meter
    assumptions: Assumptions
    is_main: bool
    open_files: dict[int, OpenFile] = field(default_factory=dict)
    next_handle: int = 0
    stale_volume: Volume | None = None
    has_written: bool = False
    calls: int = 0
    assumed: str = ""

    def call[T](self, function: Callable[[], T]) -> T:
        """Make a system call, and record its cost and its assumption unless it must be repeated."""
        self.calls += 1
        self.mounts.visited_entries = 0
        self.assumed = ""
        try:
            result = function()
        except OSError, NotSimulated:
            self._apply_side_effects()
            raise
        self._apply_side_effects()
        return result

    def _apply_side_effects(self) -> None:
        if self.assumed:
            self.assumptions.add("directory", self.assumed)
        self.meter.charge(self.mounts.visited_entries // _ENTRIES_PER_STEP)

    def close(self, handle: int) -> None:
        if opened := self.open_files.pop(handle, None):
            opened.volume.release(opened.node)


def _system_call[**P, T](
    method: Callable[Concatenate[Files, P], T],
) -> Callable[Concatenate[Files, P], Coroutine[Any, Any, T]]:
    """Wrap a method so that it is charged in steps.

    If it reaches a stale volume, the session pauses until the caller has filled it, and the method is called again.
    """

    @functools.wraps(method)
    async def call(files: Files, /, *args: P.args, **kwargs: P.kwargs) -> T:
        access = files.access
        await access.meter.step(2)
        while True:
            try:
                return access.call(lambda: method(files, *args, **kwargs))
            except StaleVolumeError as error:
                access.stale_volume = error.volume
            await pause()
            access.stale_volume = None

    return call


class Files(NamedTuple):
    """A process's view of the files. Methods raise OSError as Linux does, and NotSimulated if the answer is unknown."""

    access: FileAccess
    directory: str
    umask: int = 0o022

    @_system_call
    def stat(self, path: str, *, follow: bool = True) -> Stat:
        return _describe(*self._find_existing(path, follow=follow))

    @_system_call
    def find(self, path: str, *, follow: bool = True, skip_unknown: bool = False) -> Stat | None:
        """Return a file's attributes, or None if it cannot be reached. `skip_unknown` gives None for unknown paths."""
        try:
            location = self._resolve(path, follow=follow)
        except OSError:
            return None
        may_be_gone = location.binding.volume.has_unknown_writer and self.access.is_main and _is_written_file(location)
        if (may_be_gone or not location.is_known) and not skip_unknown:
            raise unknown_path(location.path)
        return None if location.node is None else _describe(location, location.node)

    @_system_call
    def is_known(self, path: str) -> bool:
        """Return whether a path is known to be present or absent."""
        try:
            return self._resolve(path).is_known
        except OSError:
            return True

    @_system_call
    def is_private_temporary(self, path: str) -> bool:
        """Return whether a path is in the image's own /tmp, and no command that is not simulated can write there."""
        location = self._resolve(path)
        return (
            is_temporary(location.path)
            and self._is_in_image(location)
            and not location.binding.volume.has_unknown_writer
        )

    @_system_call
    def is_accessible(self, path: str, access: int) -> bool:
        try:
            location, node = self._find_existing(path)
        except OSError:
            return False
        if access & WRITE and location.binding.is_read_only and node.kind != "device":
            return False
        if node.mode is None:
            raise unknown_path(location.path, "the mode of")
        return permissions.is_permitted(self.access.user, node, access)

    @_system_call
    def list_directory(self, path: str, *, skip_unknown: bool = False) -> tuple[str, ...]:
        """Return the sorted names in a directory. Unless `skip_unknown` is set, all of them must be known."""
        location, node = self._find_existing(path)
        if node.kind != "directory":
            raise create_error(errno.ENOTDIR)
        self._check_access(node, READ)
        self.access.mounts.visited_entries += len(node.children)
        children = {name: child for name, child in node.children.items() if child}
        names = [name for name, child in children.items() if child.kind != "unknown"]
        is_complete = node.is_complete and len(names) == len(children)
        if not skip_unknown and (not is_complete or location.binding.volume.has_unknown_writer):
            raise unknown_path(location.path, "the list of files in")
        return tuple(sorted({*names, *self.access.mounts.list_mount_points(location.names)}))

    @_system_call
    def is_made_by_script(self, path: str) -> bool:
        return bool(self._find_existing(path)[1].charged)

    @_system_call
    def read_link(self, path: str) -> str:
        location, node = self._find_existing(path, follow=False)
        if node.kind != "symlink":
            raise create_error(errno.EINVAL)
        if node.data is None:
            raise unknown_path(location.path)
        return node.data.decode("latin-1")

    @_system_call
    def open(self, path: str, mode: OpenMode, permission: int = 0o666) -> tuple[int | None, str]:
        """Return a handle, or None for a device, and the path without links."""
        location = self._resolve(path)
        node = location.node
        if node is None and mode != "read":
            if path.endswith("/"):
                raise create_error(errno.EISDIR)
            data = b"" if location.is_known or mode == "write" else None
            node = self._create(location, Node("file", permission & ~self.umask, data=data))
        elif node is None:
            raise create_error(errno.ENOENT) if location.is_known else unknown_path(location.path)
        elif node.kind == "device":
            return None, location.path
        elif mode == "read":
            self._check_access(node, READ)
        elif node.kind == "directory":
            raise create_error(errno.EISDIR)
        else:
            _check_writable(location)
            self._check_access(node, WRITE)
            if not self._is_write_permission_known(node):
                self.access.assumed = f"{quote_path(location.path)} can be written to"
            if mode == "write":
                location.binding.volume.resize(node, ENTRY_BYTES, 0)
                node.data = b""
                node.zeros = 0
                self._record_change(location.binding.volume, node)
        node.references += 1
        self.access.next_handle += 1
        self.access.open_files[self.access.next_handle] = OpenFile(location.binding.volume, node, location.path)
        return self.access.next_handle, location.path

    @_system_call
    def read(self, handle: int, offset: int, size: int, delimiter: str = "") -> str:
        """Return at most `size` bytes, and none after the first `delimiter`."""
        volume, node, path = self.access.open_files[handle]
        if node.kind == "directory":
            raise create_error(errno.EISDIR)
        if node.data is None or (volume.has_unknown_writer and self.access.is_main):
            raise unknown_path(path, "the text of")
        end = min(offset + size, node.size)
        if delimiter and (position := node.data.find(ord(delimiter), offset, end)) >= 0:
            end = position + 1
        return node.data[offset:end].decode("latin-1").ljust(end - offset, "\0")

    @_system_call
    def write(self, handle: int, offset: int | None, text: str) -> None:
        """Write at an offset, or at the end if that is None."""
        volume, node, _ = self.access.open_files[handle]
        start = node.size if offset is None else offset
        end = start + len(text)
        size = max(node.size, end)
        if volume.capacity is not None and volume.used + size - node.size > volume.capacity:
            raise create_error(errno.ENOSPC)
        if node.data is not None:
            is_hole = start >= len(node.data) and text.count("\0") == len(text)
            stored = len(node.data) if is_hole else max(len(node.data), end)
            if stored > MAX_VOLUME_BYTES:
                raise exceeded(f"{MAX_VOLUME_BYTES >> 20} MiB for a file")
            volume.resize(node, ENTRY_BYTES + stored, size)
            if not is_hole:
                data = node.data = node.data if isinstance(node.data, bytearray) else bytearray(node.data)
                data.extend(bytes(max(0, start - len(data))))
                data[start:end] = text.encode("latin-1")
            node.zeros = size - stored
        self._record_change(volume, node)

    @_system_call
    def make_directory(self, path: str, permission: int = 0o777, *, may_exist: bool = False) -> None:
        """Create a directory. With `may_exist`, accept an existing directory or a link to one, as `mkdir -p` does.

        A directory at an unknown path may have existed before, so its files stay unknown. The exception is a plain
        `mkdir` in /tmp, where a name that a script creates is taken to be new.
        """
        location = self._locate_new_directory(path, may_exist=may_exist)
        if location is None:
            return
        is_empty = location.is_known or (not may_exist and is_temporary(location.path))
        # In a volume with unknown contents, do not assume that the container's main script can create the directory.
        # Scripts use `mkdir` as a lock, and another container could already hold that lock.
        may_be_lock = self.access.is_main and not self._is_in_image(location)
        may_fail = not may_exist and (may_be_lock or location.path in _USUAL_DIRECTORIES)
        if not is_empty and (may_fail or not self._may_change_parent(location)):
            raise unknown_path(location.path)
        self._create(location, Node("directory", permission & ~self.umask, is_complete=is_empty))
        if self.access.assumed or not (is_empty or may_exist):
            self.access.assumed = f"the directory {quote_path(location.path)} can be created"

    @_system_call
    def make_parent_directory(self, path: str) -> None:
        """Create a directory on the way to the one that `mkdir -p` was asked for, unless it exists."""
        location = self._locate_new_directory(path, may_exist=True)
        if location is None:
            return
        if not location.is_known and not self._may_change_parent(location):
            raise unknown_path(location.path)
        # The owner must be able to create the next directory, whatever the umask is.
        node = self._create(location, Node("directory", 0o777 & ~self.umask | 0o300, is_complete=location.is_known))
        if self.access.assumed:
            # This directory probably exists, as /var does for `mkdir -p /var/lib/app`. Leaving its mode unknown defers
            # the assumption to the last directory, whose name is the one that the user recognizes.
            node.mode = None
            self.access.assumed = ""

    @_system_call
    def assume_directory(self, path: str) -> None:
        """Assume that an unknown path is a directory. Raise NotSimulated in the files of a stock image."""
        location = self._resolve(path)
        if self._is_in_stock_image(location):
            raise unknown_path(location.path)
        if location.path != "/tmp":
            self.access.assumed = f"the directory {quote_path(location.path)} exists"

    @_system_call
    def make_link(self, target: str, path: str) -> None:
        """Create a symbolic link."""
        location = self._resolve(path, follow=False)
        if location.node is not None:
            raise create_error(errno.EEXIST)
        if not target or path.endswith("/"):
            raise create_error(errno.ENOENT)
        if len(target) > ENTRY_BYTES:
            raise exceeded(f"{ENTRY_BYTES} bytes for a link")
        self._create(location, Node("symlink", 0o777, data=target.encode("latin-1")))

    @_system_call
    def remove(self, path: str, *, with_unknown: bool = False) -> None:
        """Remove a file or an empty directory. `with_unknown` accepts an unknown path, or unknown files in it."""
        location = self._resolve(path, follow=False)
        node = location.node
        if node is None and location.is_known:
            raise create_error(errno.ENOENT)
        if node is None:
            if not with_unknown or not self._may_change_parent(location):
                raise unknown_path(location.path)
            if not self._is_parent_known_writable(location):
                self.access.assumed = f"{quote_path(location.path)} can be removed"
            if location.missing == 1:
                self._detach(location)
            return
        self._check_removable(location, node)
        self.access.mounts.visited_entries += len(node.children)
        if any(child and child.kind != "unknown" for child in node.children.values()):
            raise create_error(errno.ENOTEMPTY)
        if node.kind == "directory" and not node.is_complete and not with_unknown:
            raise unknown_path(location.path, "the list of files in")
        self._detach(location)
        location.binding.volume.release(node)

    @_system_call
    def forget(self, path: str) -> None:
        """Remove what is known about a path, so that it is neither present nor absent."""
        location = self._resolve(path, follow=False)
        if location.node is not None:
            location.parent.children[location.names[-1]] = Node("unknown")
            for node in location.node.walk():
                self.access.mounts.visited_entries += 1
                location.binding.volume.release(node)

    @_system_call
    def rename(self, source: str, target: str) -> None:
        old, node = self._find_existing(source, follow=False)
        new = self._resolve(target, follow=False)
        if node is new.node:
            return
        if old.names in self.access.mounts.bindings or new.names in self.access.mounts.bindings:
            raise create_error(errno.EBUSY)  # A mount point such as /etc/hosts can be neither moved nor replaced.
        if old.binding is not new.binding:
            raise create_error(errno.EXDEV)
        if new.names[: len(old.names)] == old.names:
            raise create_error(errno.EINVAL)
        self._check_removable(old, node)
        if new.node is not None:
            if "directory" in (node.kind, new.node.kind):
                raise unsupported("replacing a directory, or replacing a file with one,")
            self._check_removable(new, new.node)
        parent = self._prepare_parent(new)
        if new.node is not None:
            new.binding.volume.release(new.node)
        parent.children[new.names[-1]] = node
        self._record_change(new.binding.volume, parent)
        self._detach(old)

    @_system_call
    def change_mode(self, path: str, mode: int) -> None:
        location, node = self._find_changeable(path)
        if not permissions.may_act_as_owner(self.access.user, node):
            raise create_error(errno.EPERM)
        if node.mode is not None:
            node.mode = mode
        self._record_change(location.binding.volume)

    @_system_call
    def change_owner(self, path: str, uid: Identity | None, gid: Identity | None, *, follow: bool = True) -> None:
        location, node = self._find_changeable(path, follow=follow)
        uid = node.uid if uid is None else uid
        gid = node.gid if gid is None else gid
        if not permissions.may_change_owner(self.access.user, node, uid, gid):
            raise create_error(errno.EPERM)
        node.uid = uid
        node.gid = gid
        if node.kind == "file" and node.mode is not None:
            # When a file's owner changes, Linux clears these bits, so that the program cannot run with the new owner's
            # rights.
            node.mode &= ~(_SET_USER_ID | (_SET_GROUP_ID if node.mode & 0o010 else 0))
        self._record_change(location.binding.volume)

    @_system_call
    def set_modified(self, path: str, time: float | None = None) -> None:
        """Set a file's modification time, by default to the present."""
        location, node = self._find_changeable(path)
        user = self.access.user
        is_writer = time is None and permissions.is_permitted(user, node, WRITE)
        if not is_writer and not permissions.may_act_as_owner(user, node):
            raise create_error(errno.EACCES if time is None else errno.EPERM)
        node.modified = self.access.meter.now if time is None else time
        self._record_change(location.binding.volume)

    def is_mount_point(self, found: Stat) -> bool:
        return split_path(found.path) in self.access.mounts.bindings

    def make_absolute(self, path: str) -> str:
        return path if path.startswith("/") else f"{self.directory.rstrip('/')}/{path}"

    def _resolve(self, path: str, *, follow: bool = True) -> Location:
        if not path:
            raise create_error(errno.ENOENT)
        mounts = self.access.mounts
        try:
            return mounts.resolve(self.make_absolute(path), self.access.user, follow=follow)
        except FileNotFoundError:
            # A real process stays in its working directory when that is renamed or removed. A simulated process stores
            # only the directory's path, so it cannot tell whether a relative path would still be found.
            if not path.startswith("/") and not self._has_working_directory():
                raise unsupported("using a working directory that has been moved or removed") from None
            raise

    def _has_working_directory(self) -> bool:
        try:
            return self.access.mounts.resolve(self.directory, self.access.user).node is not None
        except OSError:
            return False

    def _locate_new_directory(self, path: str, *, may_exist: bool) -> Location | None:
        """Return where to create a directory, or None if it exists and `may_exist` is set. Otherwise raise EEXIST."""
        path = path.rstrip("/") or path[:1]
        location = self._resolve(path, follow=False)
        if location.node is None:
            return location
        if may_exist and location.node.kind == "symlink":
            location = self._resolve(path)
            if not location.is_known:
                return location
        if may_exist and location.node is not None and location.node.kind == "directory":
            return None
        raise create_error(errno.EEXIST)

    def _find_existing(self, path: str, *, follow: bool = True) -> tuple[Location, Node]:
        location = self._resolve(path, follow=follow)
        if location.node is None:
            raise create_error(errno.ENOENT) if location.is_known else unknown_path(location.path)
        return location, location.node

    def _find_changeable(self, path: str, *, follow: bool = True) -> tuple[Location, Node]:
        location, node = self._find_existing(path, follow=follow)
        self._refuse_kernel_path(location)
        _check_writable(location)
        return location, node

    def _check_access(self, node: Node, access: int) -> None:
        if not permissions.is_permitted(self.access.user, node, access):
            raise create_error(errno.EACCES)

    def _may_change_parent(self, location: Location) -> bool:
        return not location.binding.is_read_only and permissions.is_permitted(self.access.user, location.parent, WRITE)

    def _is_write_permission_known(self, node: Node) -> bool:
        """Return whether it is certain that the user may or may not write to a node, even if its mode is unknown."""
        user = self.access.user
        # If a node's mode is unknown, only the kubelet can have set its group, and it has also made it group-writable.
        has_fs_group = node.gid != 0 and node.gid in user.groups
        return node.mode is not None or has_fs_group or (user.uid == 0 and "DAC_OVERRIDE" in user.capabilities)

    def _is_parent_known_writable(self, location: Location) -> bool:
        """Return whether writing in `location.parent`, which the caller has found permitted, needs no assumption."""
        return self._is_directly_in_tmp(location) or self._is_write_permission_known(location.parent)

    def _is_directly_in_tmp(self, location: Location) -> bool:
        return location.names[:-1] == ("tmp",) and self._is_in_image(location)

    def _check_removable(self, location: Location, node: Node) -> None:
        bindings = self.access.mounts.bindings
        if any(names[: len(location.names)] == location.names for names in bindings):
            raise create_error(errno.EBUSY)
        self._refuse_kernel_path(location)
        _check_writable(location)
        parent = location.parent
        self._check_access(parent, WRITE | EXECUTE)
        if (parent.mode or 0) & _STICKY and not permissions.may_act_as_owner(self.access.user, node, parent):
            raise create_error(errno.EPERM)

    def _is_in_image(self, location: Location) -> bool:
        return location.binding is self.access.mounts.bindings[()]

    def _is_in_stock_image(self, location: Location) -> bool:
        """Return whether a path is among the files of an image whose top directory is known completely."""
        return self._is_in_image(location) and location.binding.root.is_complete

    def _refuse_kernel_path(self, location: Location) -> None:
        if self._is_in_image(location) and location.names and location.names[0] in _KERNEL_DIRECTORIES:
            raise unsupported(f"changing {quote(location.path)}")

    def _prepare_parent(self, location: Location) -> Node:
        """Return the directory for a new entry. Outside a stock image, assume that unknown ones exist."""
        self._refuse_kernel_path(location)
        _check_writable(location)
        parent = location.parent
        has_unknown_parent = location.missing > 1 and not self._is_directly_in_tmp(location)
        # Even if the last known directory is not writable, an unknown one below it may be, so this is not EACCES.
        if has_unknown_parent and (self._is_in_stock_image(location) or not self._may_change_parent(location)):
            raise unknown_path(location.path)
        self._check_access(parent, WRITE | EXECUTE)
        if has_unknown_parent or not self._is_parent_known_writable(location):
            self.access.assumed = f"the directory of {quote_path(location.path)} exists and can be written to"
        for name in location.names[len(location.names) - location.missing : -1]:
            child = Node("directory")
            location.binding.volume.resize(child, ENTRY_BYTES, 0)
            parent.children[name] = child
            parent = child
        return parent

    def _create(self, location: Location, node: Node) -> Node:
        parent = self._prepare_parent(location)
        volume = location.binding.volume
        volume.resize(node, ENTRY_BYTES, node.size)
        node.uid = self.access.user.uid
        node.gid = self.access.user.gid
        if (parent.mode or 0) & _SET_GROUP_ID:
            node.gid = parent.gid
            if node.kind == "directory" and node.mode is not None:
                node.mode |= _SET_GROUP_ID
        node.modified = self.access.meter.now
        parent.children[location.names[-1]] = node
        self._record_change(volume, parent)
        return node

    def _detach(self, location: Location) -> None:
        parent = location.parent
        volume = location.binding.volume
        name = location.names[-1]
        if parent.is_complete:
            parent.children.pop(name, None)
        else:
            # In a directory with unknown files, a removed name is recorded as absent. That entry takes memory, so it
            # counts toward the limits.
            volume.resize(parent, parent.charged + ENTRY_BYTES // 4, 0)
            parent.children[name] = None
        self._record_change(volume, parent)

    def _record_change(self, volume: Volume, modified: Node | None = None) -> None:
        if modified is not None:
            modified.modified = self.access.meter.now
        self.access.has_written = True
        volume.notify()


def is_temporary(path: str) -> bool:
    """Return whether an absolute path is in /tmp, where a name that a script creates is taken to be new."""
    return path.startswith("/tmp/")


def _is_written_file(location: Location) -> bool:
    return location.node is not None and location.node.kind == "file" and bool(location.node.charged)


def _check_writable(location: Location) -> None:
    if location.binding.is_read_only:
        raise create_error(errno.EROFS)


def _describe(location: Location, node: Node) -> Stat:
    size = 0 if node.kind == "device" else None if node.data is None else node.size
    return Stat(location.path, node.kind, node.mode, node.uid, node.gid, size, node.modified)
