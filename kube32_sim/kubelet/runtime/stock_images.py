"""What is known about the official busybox, alpine, bash, debian and ubuntu images. It holds for their current tags."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, NamedTuple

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
        directories: Directories that exist, other than those in `empty_directories`.
        empty_directories: Directories that exist and are empty.
        optional_entries: The entries of `/` that only some tags have. It has no others than those and the directories.
        links: Symbolic links to directories.
        unknown_variables: Variables whose values depend on the tag.
        omitted_utilities: Utilities that the image lacks, or that differ there from the simulated ones.
    """

    name: str
    shells: Mapping[str, Literal["ash", "dash", "bash"]]
    toolset: Literal["busybox", "gnu"]
    command: tuple[str, ...]
    directories: tuple[str, ...]
    empty_directories: tuple[str, ...]
    optional_entries: tuple[str, ...]
    links: Mapping[str, str]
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

    def lacks_shell(self, program: str) -> bool:
        """Return whether a name or a path in a standard directory is that of a shell which the image does not have."""
        directory, _, name = program.rpartition("/")
        if name not in SHELL_NAMES or (directory and directory not in DEFAULT_PATH.split(":")):
            return False
        return not any(path == program if directory else path.endswith(f"/{name}") for path in self.shells)


_BUSYBOX = StockImage(
    name="busybox",
    shells={"/bin/sh": "ash", "/bin/ash": "ash"},
    toolset="busybox",
    command=("sh",),
    directories=("/bin", "/dev", "/etc", "/proc", "/sys", "/usr/bin", "/usr/sbin", "/var/spool"),
    empty_directories=("/home", "/root", "/tmp", "/var/www"),
    optional_entries=("lib", "lib64", "run"),
    links={},
    omitted_utilities=("pgrep",),  # Only Alpine's build of BusyBox has `pgrep -u`.
)
_LINUX_DIRECTORIES = (
    *("/bin", "/dev", "/etc", "/lib", "/media", "/proc", "/run", "/sbin", "/sys"),
    *("/usr/bin", "/usr/local/bin", "/usr/sbin", "/var/lib", "/var/log"),
)
_ALPINE = StockImage(
    name="alpine",
    shells=_BUSYBOX.shells,
    toolset="busybox",
    command=("/bin/sh",),
    directories=_LINUX_DIRECTORIES,
    empty_directories=("/home", "/mnt", "/opt", "/root", "/srv", "/tmp", "/var/tmp"),
    optional_entries=(),
    links={"/var/run": "../run"},
)
_BASH = _ALPINE._replace(
    name="bash",
    shells={**_ALPINE.shells, "/usr/local/bin/bash": "bash"},
    command=("bash",),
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
    directories=(*_LINUX_DIRECTORIES, "/home", "/root"),
    empty_directories=("/boot", "/mnt", "/opt", "/srv", "/tmp", "/var/tmp"),
    optional_entries=("lib32", "lib64", "libx32", "bin.usr-is-merged", "lib.usr-is-merged", "sbin.usr-is-merged"),
    links={"/var/run": "/run"},
    omitted_utilities=("kill", "pgrep"),
)
_UBUNTU = _DEBIAN._replace(name="ubuntu", command=("/bin/bash",), omitted_utilities=())

STOCK_IMAGES = (_BUSYBOX, _ALPINE, _BASH, _DEBIAN, _UBUNTU)
_BY_REPOSITORY = {prefix + image.name: image for image in STOCK_IMAGES for prefix in REPOSITORY_PREFIXES}


def find_stock_image(reference: str) -> StockImage | None:
    """Return the stock image that a reference such as `busybox:1.36` names, or None for any other image."""
    return _BY_REPOSITORY.get(reference.partition("@")[0].partition(":")[0])
