"""What is known about a container's image and user."""

from collections.abc import Mapping
from typing import Literal, NamedTuple

Dialect = Literal["ash", "dash", "bash"]
Toolset = Literal["busybox", "gnu"]
NslookupVersion = Literal["1.28", "1.29", "1.30", "1.31"]
"""The versions of BusyBox whose `nslookup` differs. 1.28 includes the earlier ones, and 1.31 the later ones."""

Identity = int | str
"""A user or group ID. A string stands for an unknown ID, such as an image's user; equal strings are the same ID."""

AccountKind = Literal["user", "group"]

_FIRST_ORDINARY_ID = 1000  # Distributions give the IDs below this to their system accounts.


class Image(NamedTuple):
    """An image's programs and variables. The defaults describe an unknown image. Its files are in a `Volume`.

    Attributes:
        shell: What `sh` is. If None, only what ash, dash and Bash agree on is simulated.
        toolset: Where the utilities come from. If None, only what BusyBox and GNU agree on is simulated.
        programs: The absolute paths of shells and utilities, which may include ones that are not simulated. If None,
            each simulated program is taken to be in /bin, /usr/bin and /usr/local/bin.
        absent_programs: Names that none of the image's directories has, such as `bash` in Alpine.
        has_old_bash: Whether its Bash is older than 5.2, or None if that is unknown.
        nslookup: The version of BusyBox that its `nslookup` comes from, if that is known.
        user_names, group_names: The accounts that are known, by ID. None is an account that only some tags have. If
            `programs` is known, the image has no other accounts from the ID 1000 up.
    """

    shell: Dialect | None = None
    toolset: Toolset | None = None
    programs: frozenset[str] | None = None
    absent_programs: frozenset[str] = frozenset()
    has_old_bash: bool | None = None
    nslookup: NslookupVersion | None = None
    user_names: Mapping[int, str | None] = {0: "root"}
    group_names: Mapping[int, str | None] = {0: "root"}

    def find_name(self, kind: AccountKind, identity: Identity) -> str | None:
        """Return the name of a user or group ID, "" if it certainly has none, or None if that is unknown."""
        if isinstance(identity, str):
            return None
        is_ordinary = self.programs is not None and identity >= _FIRST_ORDINARY_ID
        return (self.user_names if kind == "user" else self.group_names).get(identity, "" if is_ordinary else None)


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
