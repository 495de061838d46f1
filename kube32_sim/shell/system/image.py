"""What is known about a container's image and user."""

from __future__ import annotations

from typing import Literal, NamedTuple

Dialect = Literal["ash", "dash", "bash"]
Toolset = Literal["busybox", "gnu"]

Identity = int | str
"""A user or group ID. A string stands for an unknown ID, such as an image's user; equal strings are the same ID."""

_ORDINARY_IDS = range(1000, 65000)


class Image(NamedTuple):
    """An image's programs and variables. The defaults describe an unknown image. Its files are in a `Volume`.

    Attributes:
        shell: What `sh` is. If None, only what ash, dash and Bash agree on is simulated.
        toolset: Where the utilities come from. If None, only what BusyBox and GNU agree on is simulated.
        programs: The absolute paths of shells and utilities, which may include ones that are not simulated. If None,
            each simulated program is taken to be in /bin, /usr/bin and /usr/local/bin.
        absent_programs: Names that none of the image's directories has, such as `bash` in Alpine.
    """

    shell: Dialect | None = None
    toolset: Toolset | None = None
    programs: frozenset[str] | None = None
    absent_programs: frozenset[str] = frozenset()

    def lacks_account(self, identity: Identity) -> bool:
        """Return whether an ID certainly has no name. An image with known programs has only system accounts."""
        return self.programs is not None and identity in _ORDINARY_IDS


class User(NamedTuple):
    """The user of a container's processes.

    Attributes:
        groups: The supplementary groups.
        capabilities: Those that a process with user ID 0 has. Only CHOWN, DAC_OVERRIDE and FOWNER matter.
    """

    uid: Identity = 0
    gid: Identity = 0
    groups: tuple[Identity, ...] = ()
    capabilities: frozenset[str] = frozenset({"CHOWN", "DAC_OVERRIDE", "FOWNER"})
