"""Keep what a program writes to the simulator's kubeconfig by mistake away from later tests."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from io import FileIO  # A test may have mocked `open`.
from pathlib import Path

from kube32_sim.testing.isolation.user_clusters import UserClusters


class KubeconfigBackups:
    """The content that the simulator's kubeconfigs had before the current test's programs could change it.

    A change is a mistake if it adds a user's cluster, or if the file was a substitute for the one that a program was
    meant to get. Other changes last, such as the namespace that a module's fixture selects with `kubectl config`.

    Attributes:
        note_substitute: Is called with each such substitute. A script's process passes it on to pytest's.
    """

    def __init__(self, clusters: UserClusters) -> None:
        self._clusters = clusters
        self._contents: dict[str, bytes] = {}
        self._substitutes: set[str] = set()
        self.note_substitute: Callable[[str], None] = self._substitutes.add

    def prepare_for_program(self, path: str, *, is_substitute: bool) -> None:
        """Back up a file, or restore it if a cluster that was meant for another file would get the program refused."""
        has_user_cluster = self._clusters.find_in_files([path]) is not None
        if path in self._substitutes and has_user_cluster:
            self._restore(path)
        elif path not in self._substitutes and not has_user_cluster:
            with suppress(OSError), FileIO(path) as file:
                self._contents[path] = file.readall()
                if is_substitute:
                    self.note_substitute(path)

    def undo_mistakes(self) -> None:
        """Restore the files that may have been changed by mistake, and discard all backups."""
        for path in list(self._contents):
            if path in self._substitutes or self._clusters.find_in_files([path]):
                self._restore(path)
            self.discard(path)

    def discard(self, path: str) -> None:
        self._substitutes.discard(path)
        self._contents.pop(path, None)

    def _restore(self, path: str) -> None:
        from kube32_sim.apimachinery.util.atomic_files import open_atomically  # Most pytest runs need not load this.

        if Path(path).is_symlink():
            return  # A program has put it there, and it may lead to the user's own file.
        with suppress(OSError):  # The file is ours, even if the program that changed it has made it read-only.
            Path(path).chmod(0o600)
        # The file's directory may have been removed with its cluster, or another thread may have discarded the backup.
        with suppress(OSError, KeyError), open_atomically(Path(path), lambda _: None) as file:
            file.write(self._contents[path])
