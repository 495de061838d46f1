"""What is known about the official busybox, alpine, bash, debian and ubuntu images. It holds for their current tags."""

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from kube32_sim.shell.system.image import NslookupVersion

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

# Docker Hub and its public mirrors, as they appear before an official image's name.
REPOSITORY_PREFIXES = (
    "",
    "library/",
    "docker.io/",
    "docker.io/library/",
    "index.docker.io/library/",
    "registry-1.docker.io/library/",
    "mirror.gcr.io/",
    "mirror.gcr.io/library/",
    "public.ecr.aws/docker/library/",
)

SHELL_NAMES = ("sh", "ash", "dash", "bash")

# Alpine links these applets of BusyBox in /bin, and the others in /usr/bin.
_ALPINE_BIN = frozenset({
    "base64", "cat", "chgrp", "chmod", "chown", "cp", "date", "dd", "echo", "egrep", "false", "fgrep", "grep",
    "hostname", "kill", "ln", "ls", "mkdir", "mktemp", "mv", "nice", "printenv", "pwd", "rm", "rmdir", "sed", "sleep",
    "stat", "sync", "tar", "touch", "true", "uname",
})  # fmt: skip


class StockImage(NamedTuple):
    """An image that runs as root in `/`, and whose only variable, unless it has `unknown_variables`, is `PATH`.

    Attributes:
        shells: The path and dialect of every shell in the image.
        command: The default command.
        listed_directories: Directories whose entries are all known, so that any other name in them is absent. Each
            maps to its entries that the other attributes do not mention, separated by spaces. Those are unknown, and
            may exist in only some tags. The usual parents of mount paths are listed, so that a script fails as it
            would on a node if its mount was forgotten.
        other_directories: Directories that exist, and have unknown files.
        links: Symbolic links to directories.
        unknown_variables: Variables whose values depend on the tag.
        omitted_utilities: Utilities that the image lacks, or that differ there from the simulated ones.
        user_names, group_names: As in `kube32_sim.shell.Image`.
        root_groups: The supplementary groups that /etc/group gives to root.
        owners: The user and group ID of each directory that does not belong to root.
        old_bash_tags: A regular expression for the start of the tags whose Bash is older than 5.2.
        old_nslookup_tags: Likewise for the tags that have each `nslookup` from before BusyBox 1.31.
    """

    name: str
    shells: Mapping[str, Literal["ash", "dash", "bash"]]
    toolset: Literal["busybox", "gnu"]
    command: tuple[str, ...]
    listed_directories: Mapping[str, str]
    other_directories: tuple[str, ...]
    links: Mapping[str, str]
    user_names: Mapping[int, str | None]
    group_names: Mapping[int, str | None]
    root_groups: tuple[int, ...] = ()
    owners: Mapping[str, int] = {}
    old_bash_tags: str = ""
    old_nslookup_tags: Mapping[NslookupVersion, str] = {}
    unknown_variables: tuple[str, ...] = ()
    omitted_utilities: tuple[str, ...] = ()
    user: int = 0

    def list_utility_paths(self, name: str) -> tuple[str, ...]:
        """Return the paths at which the image has a standard utility."""
        if name in self.omitted_utilities:
            return ()
        if self.name == "busybox":
            return (f"/bin/{name}", "/usr/bin/env") if name == "env" else (f"/bin/{name}",)
        if self.toolset == "busybox":
            return (f"/bin/{name}",) if name in _ALPINE_BIN else (f"/usr/bin/{name}",)
        return (f"/bin/{name}", f"/usr/bin/{name}")

    def has_old_bash(self, reference: str) -> bool:
        """Return whether the tag in a reference to this image is one whose Bash is older than 5.2."""
        return _has_tag(reference, self.old_bash_tags)

    def find_nslookup_version(self, reference: str) -> NslookupVersion | None:
        """Return the version of BusyBox's `nslookup` in a reference to this image, or None if it is unknown."""
        has_only_digest = "@" in reference and not _has_tag(reference, ".")
        if self.toolset != "busybox" or has_only_digest:
            return None
        return next((version for version, tags in self.old_nslookup_tags.items() if _has_tag(reference, tags)), "1.31")

    def lacks_shell(self, program: str) -> bool:
        """Return whether a name or a path in a standard directory is that of a shell which the image does not have."""
        directory, _, name = program.rpartition("/")
        if name not in SHELL_NAMES or (directory and directory not in DEFAULT_PATH.split(":")):
            return False
        return not any(path == program if directory else path.endswith(f"/{name}") for path in self.shells)


def _has_tag(reference: str, pattern: str) -> bool:
    return bool(pattern and re.match(pattern, reference.partition("@")[0].partition(":")[2]))


NOBODY = 65534
NETWORK_CLIENTS = ("curl", "nc", "nslookup", "wget")
_USER_NAMES = {0: "root", NOBODY: "nobody"}
_ALPINE_ROOT_GROUPS = {
    1: "bin", 2: "daemon", 3: "sys", 4: "adm", 6: "disk", 10: "wheel", 11: "floppy", 20: "dialout", 26: "tape",
    27: "video",
}  # fmt: skip

_BUSYBOX = StockImage(
    name="busybox",
    shells={"/bin/sh": "ash", "/bin/ash": "ash"},
    toolset="busybox",
    command=("sh",),
    listed_directories={
        **dict.fromkeys(("/home", "/root", "/tmp", "/var", "/var/www", "/usr", "/usr/sbin"), ""),
        "/": "lib lib64 run",
        "/etc": "localtime mtab network nsswitch.conf shadow",
        "/var/spool": "mail",
    },
    other_directories=("/bin", "/dev", "/proc", "/sys", "/usr/bin"),
    links={},
    user_names=_USER_NAMES,
    group_names={0: "root", 10: "wheel", NOBODY: "nobody"},
    root_groups=(10,),
    owners={"/home": NOBODY, "/usr/sbin": 1, "/var/www": 33},
    old_nslookup_tags={"1.28": r"1\.(1\d|2[0-8])\b", "1.29": r"1\.29\b", "1.30": r"1\.30\b"},
    omitted_utilities=("curl", "pgrep"),  # Only Alpine's build of BusyBox has `pgrep -u`.
)
_LINUX_DIRECTORIES = (
    *("/bin", "/dev", "/etc", "/lib", "/proc", "/sbin", "/sys"),
    *("/usr/bin", "/usr/local", "/usr/local/bin", "/usr/sbin"),
)
_ALPINE = StockImage(
    name="alpine",
    shells=_BUSYBOX.shells,
    toolset="busybox",
    command=("/bin/sh",),
    listed_directories={
        **dict.fromkeys(("/", "/home", "/mnt", "/opt", "/root", "/srv", "/tmp", "/var/tmp"), ""),
        "/media": "cdrom floppy usb",
        "/run": "lock",
        "/usr": "etc include lib libexec share src",
        "/var": "empty local lock mail opt spool",
        "/var/cache": "apk misc",
        "/var/lib": "apk misc udhcpd",
        "/var/log": "apk.log",
    },
    other_directories=_LINUX_DIRECTORIES,
    links={"/var/run": "../run"},
    user_names=_USER_NAMES,
    group_names={0: "root", **_ALPINE_ROOT_GROUPS, 65533: "nogroup", NOBODY: "nobody"},
    root_groups=tuple(_ALPINE_ROOT_GROUPS),
    old_nslookup_tags={"1.28": r"2\.|3\.(\d|10|11\.[0-2])\b"},  # Alpine kept the old one in its build until 3.11.3.
    omitted_utilities=("curl",),
)
_BASH = _ALPINE._replace(
    name="bash",
    shells={**_ALPINE.shells, "/usr/local/bin/bash": "bash"},
    command=("bash",),
    old_bash_tags=r"[34]\b|5\.[01]\b",
    old_nslookup_tags={"1.28": r"[34]\b|5\.0\b"},  # These may have been built on an old Alpine.
    unknown_variables=("_BASH_BASELINE", "_BASH_BASELINE_PATCH", "_BASH_COMMIT", "_BASH_LATEST_PATCH", "_BASH_VERSION"),
)
_DEBIAN = StockImage(
    name="debian",
    shells={
        "/bin/sh": "dash",
        "/bin/dash": "dash",
        "/bin/bash": "bash",
        "/usr/bin/sh": "dash",
        "/usr/bin/dash": "dash",
        "/usr/bin/bash": "bash",
    },
    toolset="gnu",
    command=("bash",),
    listed_directories={
        **dict.fromkeys(("/boot", "/media", "/mnt", "/opt", "/srv", "/tmp", "/var/tmp"), ""),
        "/": "lib32 lib64 libx32 bin.usr-is-merged lib.usr-is-merged sbin.usr-is-merged",
        "/home": "ubuntu",
        "/root": ".bashrc .profile .ssh",
        "/run": "adduser lock log mount systemd utmp",
        "/usr": "games include lib lib32 lib64 libexec libx32 share src",
        "/var": "backups local lock mail opt spool",
        "/var/cache": "adduser apt debconf ldconfig",
        "/var/lib": "apt dpkg lastlog misc pam shells.state systemd",
        "/var/log": "alternatives.log apt bootstrap.log btmp dpkg.log faillog lastlog tallylog wtmp",
    },
    other_directories=_LINUX_DIRECTORIES,
    links={"/var/run": "/run"},
    user_names=_USER_NAMES,
    group_names={0: "root", NOBODY: "nogroup"},
    old_bash_tags=r"([6-9]|1[01])\b|jessie|stretch|buster|bullseye",
    omitted_utilities=("kill", "pgrep", *NETWORK_CLIENTS),
)
_UBUNTU = _DEBIAN._replace(
    name="ubuntu",
    command=("/bin/bash",),
    omitted_utilities=NETWORK_CLIENTS,
    # Only 23.04 and later have the account `ubuntu`, with the ID 1000.
    user_names={**_DEBIAN.user_names, 1000: None},
    group_names={**_DEBIAN.group_names, 1000: None},
    old_bash_tags=r"(1[0-9]|2[01])\.|22\.04|trusty|xenial|bionic|focal|jammy",
)

STOCK_IMAGES = (_BUSYBOX, _ALPINE, _BASH, _DEBIAN, _UBUNTU)
_BY_REPOSITORY = {prefix + image.name: image for image in STOCK_IMAGES for prefix in REPOSITORY_PREFIXES}


def find_stock_image(reference: str) -> StockImage | None:
    """Return the stock image that a reference such as `busybox:1.36` names, or None for any other image."""
    return _BY_REPOSITORY.get(reference.partition("@")[0].partition(":")[0])
