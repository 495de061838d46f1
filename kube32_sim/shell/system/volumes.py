"""Trees of files, in which a path is present, absent or unknown."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from kube32_sim.shell.errors import NotSimulated
from kube32_sim.shell.system.image import Identity
from kube32_sim.shell.system.limits import MAX_VOLUME_BYTES, Budget, exceeded
from kube32_sim.shell.text import from_unicode

# Each file, directory or link counts as this many bytes toward the limits, in addition to its contents.
ENTRY_BYTES = 1024

Kind = Literal["file", "directory", "symlink", "device", "unknown"]


@dataclass(slots=True, eq=False)
class Node:
    """An inode. A node of the kind `unknown` stands for a path that may or may not exist.

    Attributes:
        mode: The permission bits, or None if they and the owner are unknown.
        data: A file's contents or a link's target, or None if unknown.
        zeros: The number of null bytes that follow `data`. They take no memory, so scripts can fill large volumes.
        children: A directory's entries. None marks a name that is known to be absent.
        is_complete: Names that are not in `children` are absent. Otherwise they are unknown.
        references: The number of directory entries and open files that keep the node alive.
        charged: The bytes that the node counts toward the limits.
    """

    kind: Kind
    mode: int | None = None
    uid: Identity = 0
    gid: Identity = 0
    modified: float | None = None
    data: bytes | bytearray | None = None
    zeros: int = 0
    children: dict[str, Node | None] = field(default_factory=dict)
    is_complete: bool = False
    references: int = 1
    charged: int = 0

    @property
    def size(self) -> int:
        return len(self.data or b"") + self.zeros

    def walk(self) -> Iterator[Node]:
        """Yield the node and its descendants."""
        pending = [self]
        while pending:
            node = pending.pop()
            yield node
            pending.extend(child for child in node.children.values() if child is not None)


def split_path(path: str) -> tuple[str, ...]:
    return tuple(name for name in path.split("/") if name not in ("", "."))


class Volume:
    """A tree of files that containers can mount. An image's files are a volume too.

    The methods are for the volume's provider: they take paths relative to the root, check no permissions, follow no
    links, create missing directories, and count toward neither `used` nor the limits.

    Attributes:
        used: The bytes in files that scripts have written, for comparison with a size limit.
        capacity: The value of `used` beyond which writes fail with ENOSPC, as on a tmpfs, or None.
        version: Increases with every change.
        watchers: Called after every change, in order. They must only take note, and not run a session. The values
            are unused.
        is_stale: While set, a session that needs the volume pauses and names it in `Session.stale_volume`. The caller
            then fills the volume and clears the flag. This lets projected volumes be read only on demand.
        has_unknown_writer: Set this while a command that is not simulated may be writing. No path is then known to
            be absent, and only `exec` sessions can read what scripts wrote.
        holds_secrets: The files may contain a Secret's value, so the messages of containers that mount it are redacted.
        public_files: Contents that redacted messages may repeat, such as those of a ConfigMap.
    """

    def __init__(
        self, budget: Budget, *, is_known: bool = True, mode: int | None = 0o777, created: float | None = None
    ) -> None:
        """Create a volume that is empty if `is_known`, and otherwise has unknown files.

        A mode of None is unknown. `created` is the Unix time of the files that the provider adds, if it is known.
        """
        self.budget = budget
        self.root = Node("directory", mode, modified=created, is_complete=is_known)
        self.created = created
        self.used = 0
        self.capacity: int | None = None
        self.charged = 0
        self.version = 0
        self.watchers: dict[Callable[[], None], None] = {}
        self.is_stale = False
        self.has_unknown_writer = False
        self.holds_secrets = False
        self.public_files: tuple[bytes, ...] = ()

    def add_file(
        self, path: str, data: bytes | None, *, mode: int | None = 0o644, uid: Identity = 0, gid: Identity = 0
    ) -> None:
        """Add or replace a file. If `data` is None, its contents are unknown."""
        self._add(path, Node("file", mode, uid, gid, data=data))

    def overwrite_file(self, name: str, data: bytes | None) -> None:
        """Replace the contents of a file in the root directory in place, so that its mounts see the change."""
        if node := self.root.children.get(name):
            self.resize(node, 0, 0)
            node.data = data
            node.zeros = 0
            self.notify()

    def add_directory(self, path: str, *, is_known: bool = True, mode: int | None = 0o755, owner: int = 0) -> None:
        """Add or replace a directory, which is empty if `is_known` and otherwise has unknown files."""
        self._add(path, Node("directory", mode, owner, owner, is_complete=is_known))

    def add_symlink(self, path: str, target: str) -> None:
        self._add(path, Node("symlink", 0o777, data=target.encode()))

    def add_unknown(self, paths: Iterable[str]) -> None:
        """Mark paths in known directories as ones that may or may not exist."""
        marker = Node("unknown")  # The paths share one node, because each container of a stock image has dozens.
        for path in paths:
            self._add(path, marker)

    def read_file(self, path: str, limit: int = MAX_VOLUME_BYTES) -> bytes | None:
        """Return the last `limit` bytes of a file, or None if it is absent, unknown or not a regular file."""
        node: Node | None = self.root
        for name in split_path(from_unicode(path)):
            node = node.children.get(name) if node else None
        if node is None or node.kind != "file" or node.data is None:
            return None
        zeros = min(node.zeros, limit)
        return bytes(node.data[max(0, len(node.data) - (limit - zeros)) :]) + bytes(zeros)

    def clear(self, *, is_known: bool = True) -> None:
        """Remove all files and give their bytes back to the budget. Call this before discarding a volume."""
        for child in self.root.children.values():
            for node in child.walk() if child else ():
                self.release(node)
        self.root.children = {}
        self.root.is_complete = is_known
        self.notify()

    def forget(self) -> None:
        """Make the contents unknown, because a command that is not simulated could have changed them."""
        for node in list(self.root.walk()):
            self.resize(node, 0, 0)
            node.data = None
            node.zeros = 0
            node.children = {}
            node.is_complete = False
        self.notify()

    def forget_written_files(self) -> None:
        """Make the files that scripts have written unknown, but not their directories or the provider's files."""
        for directory in list(self.root.walk()):
            for name, node in directory.children.items():
                if node is not None and node.charged and node.kind != "directory":
                    directory.children[name] = Node("unknown")
                    self.release(node)
        self.notify()

    def apply_group(self, gid: int, *, is_read_only: bool = False) -> None:
        """Give a group access to every file, as a kubelet does for `fsGroup`."""
        access = 0o440 if is_read_only else 0o660
        for node in self.root.walk():
            node.gid = gid
            if node.mode is not None:
                node.mode |= access | (0o2110 if node.kind == "directory" else 0)
        self.notify()

    def notify(self) -> None:
        """Record a change and tell the watchers."""
        self.version += 1
        for watcher in tuple(self.watchers):
            watcher()

    def resize(self, node: Node, memory: int, size: int) -> None:
        """Account for a node that is about to take `memory` bytes. `size` also counts its trailing null bytes."""
        growth = memory - node.charged
        if growth > 0 and self.charged + growth > MAX_VOLUME_BYTES:
            raise exceeded(f"{MAX_VOLUME_BYTES >> 20} MiB for the files of a volume")
        if not self.budget.files.take(growth):
            raise NotSimulated(f"the files of all containers exceed the limit of {self.budget.files.limit >> 20} MiB")
        self.used += (size if memory else 0) - (node.size if node.charged else 0)
        self.charged += growth
        node.charged = memory

    def release(self, node: Node) -> None:
        """Drop a reference to a node, and stop counting it if that was the last."""
        node.references -= 1
        if not node.references:
            self.resize(node, 0, 0)

    def ensure_directory(self, names: tuple[str, ...], mode: int | None = 0o755, start: Node | None = None) -> Node:
        """Return the node at a path below `start` or the root, after creating what is missing as directories."""
        node = start or self.root
        for name in names:
            child = node.children.get(name)
            if child is None or child.kind == "unknown":
                is_new = child is None and (node.is_complete or name in node.children)
                child = Node("directory", mode if is_new else None, gid=node.gid, is_complete=is_new)
                child.modified = self.created
                node.children[name] = child
            node = child
        return node

    def _add(self, path: str, node: Node) -> None:
        names = split_path(from_unicode(path))
        parent = self.ensure_directory(names[:-1])
        if replaced := parent.children.get(names[-1]):
            for descendant in replaced.walk():
                self.release(descendant)
        node.modified = self.created
        parent.children[names[-1]] = node
        self.notify()


class Mount(NamedTuple):
    """A volume, or the file or directory `sub_path` in it, at an absolute path in a container.

    Like a bind mount, a mount with `sub_path` keeps the node that it found at first. A missing one is created.
    """

    path: str
    volume: Volume
    sub_path: str = ""
    is_read_only: bool = False
