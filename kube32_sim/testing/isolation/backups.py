"""Keep what a program writes to the simulator's kubeconfig by mistake away from later programs and tests."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from kube32_sim.apimachinery.mock_defenses.unmocked import is_link, read_real_file, unmocked_os
from kube32_sim.testing.isolation.user_clusters import UserClusters


class KubeconfigBackups:
    """The content that the simulator's kubeconfigs had before the current test's programs could change it.

    A change is a mistake if it adds a user's cluster, or if the file was a substitute for the one that a program was
    meant to get. Other changes last, such as the namespace that a module's fixture selects with `kubectl config`.

    Attributes:
        note_substitute: Is called with each such substitute. A script's process passes it on to pytest's.
        own_link: A symbolic link of ours, which stands for whichever of the simulator's files it leads to.
    """

    def __init__(self, clusters: UserClusters) -> None:
        self._clusters = clusters
        self._contents: dict[str, bytes] = {}  # from before the current test's programs
        self._originals: dict[str, bytes] = {}  # for a file that Python code changes before any program has started
        self._substitutes: set[str] = set()
        self.note_substitute: Callable[[str], None] = self._substitutes.add
        self.own_link: str | None = None

    def save_original(self, path: Path) -> None:
        """Remember a file that the simulator has just written, in place of any earlier backup."""
        name = self._follow_own_link(str(path))
        self._discard_backup(name)
        with suppress(OSError):
            self._originals[name] = read_real_file(name)

    def discard_original(self, path: Path) -> None:
        self._originals.pop(str(path), None)

    def back_up(self, path: str, *, is_substitute: bool) -> None:
        """Save a file before a program starts, unless an earlier program may have changed it by mistake."""
        path = self._follow_own_link(path)
        if path not in self._substitutes and not self._clusters.find_in_files([path]):
            with suppress(OSError):
                self._contents[path] = read_real_file(path)
                if is_substitute:
                    self.note_substitute(path)

    def remove_added_clusters(self, current: str) -> list[str]:
        """Restore the `current` file and the test's earlier ones if they list a user's cluster, which stays the user's.

        Returns:
            Texts that name the removed clusters, except those in a substitute, which has had its own warning.
        """
        removed = []
        for path in sorted({self._follow_own_link(current), *self._contents}):
            cluster = self._clusters.find_in_files([path])
            if cluster and self._restore(path) and path not in self._substitutes:
                removed.append(cluster)
        return removed

    def undo_mistakes(self) -> None:
        """Restore the files that may have been changed by mistake, and discard all backups."""
        for path in list(self._contents):
            if path in self._substitutes or self._clusters.find_in_files([path]):
                self._restore(path)
            self._discard_backup(path)

    def _discard_backup(self, path: str) -> None:
        self._substitutes.discard(path)
        self._contents.pop(path, None)

    def _follow_own_link(self, path: str) -> str:
        return str(unmocked_os.readlink(path)) if path == self.own_link and is_link(path) else path

    def _restore(self, path: str) -> bool:
        """Write a file's latest backup, and return whether that has worked."""
        from kube32_sim.apimachinery.util.atomic_files import open_atomically  # Most pytest runs need not load this.

        content = self._contents.get(path, self._originals.get(path))
        if content is None:
            return False
        try:
            if is_link(path):  # A program has put it there, and it may lead to the user's own file.
                unmocked_os.unlink(path)
            with suppress(OSError):  # The file is ours, even if the program that changed it has made it read-only.
                unmocked_os.chmod(path, 0o600)
            with open_atomically(Path(path), lambda _: None) as file:
                file.write(content)
        except OSError:  # The file's directory may have been removed with its cluster.
            return False
        return True
