"""The variables and files that a container gets from the API."""

from collections.abc import Mapping
from typing import NamedTuple

from kube32_sim.kubelet.runtime.interface import Environment
from kube32_sim.shell import Volume

# A kubelet names this directory after the time of the update. Scripts reach it through the link `..data`.
_DATA_DIRECTORY = "..2026_01_01_00_00_00.000000000"


class ProjectedFile(NamedTuple):
    """A file in a projected volume. `data` is None if it is unknown."""

    path: str
    data: bytes | None
    mode: int
    uid: int = 0
    is_secret: bool = False


class Projection(NamedTuple):
    """The files of a projected volume.

    Attributes:
        is_complete: The volume has no other files. It may if a Secret is only assumed to exist.
        group: The pod's `fsGroup`.
    """

    files: tuple[ProjectedFile, ...]
    is_complete: bool
    group: int | None

    def write_to(self, volume: Volume, *, with_links: bool) -> None:
        """Replace the files of a volume. A mount with `subPath` sees them without the kubelet's symbolic links."""
        volume.clear(is_known=self.is_complete)
        volume.holds_secrets |= any(file.is_secret for file in self.files)
        volume.public_files = tuple(file.data for file in self.files if file.data and not file.is_secret)
        prefix = f"{_DATA_DIRECTORY}/" if with_links else ""
        if with_links:
            volume.add_directory(_DATA_DIRECTORY, is_known=self.is_complete)
            volume.add_symlink("..data", _DATA_DIRECTORY)
        for file in self.files:
            if not file.path:  # A pod from a snapshot or a preview's file has not been validated.
                continue
            volume.add_file(prefix + file.path, file.data, mode=file.mode, uid=file.uid)
            if with_links:
                name = next(name for name in file.path.split("/") if name not in ("", "."))
                volume.add_symlink(name, f"..data/{name}")
        if self.group is not None:
            volume.apply_group(self.group, is_read_only=True)


class ShellInputs(NamedTuple):
    """What a container reads from the API once. `projections` has the projected volumes that have a `subPath`."""

    environment: Environment
    projections: Mapping[str, Projection]
