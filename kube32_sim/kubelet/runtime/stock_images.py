"""What is known about the official busybox, alpine, bash, debian and ubuntu images. It holds for all of their tags."""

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

Dialect = Literal["ash", "dash", "bash"]


class StockImage(NamedTuple):
    """An image that runs as root in `/`, and whose only variable, unless it has `unknown_variables`, is `PATH`.

    Attributes:
        shells: The path and dialect of every shell in the image.
        command: The default command.
        directories: Directories that exist, other than those in `empty_directories`.
        empty_directories: Directories that exist and are empty.
        optional_entries: The entries of `/` that only some tags have. It has no others than those and the directories.
        unknown_variables: Variables whose values depend on the tag.
    """

    name: str
    shells: Mapping[str, Dialect]
    command: tuple[str, ...]
    directories: tuple[str, ...]
    empty_directories: tuple[str, ...]
    optional_entries: tuple[str, ...]
    unknown_variables: tuple[str, ...] = ()
    user: int = 0


_BUSYBOX = StockImage(
    name="busybox",
    shells={"/bin/sh": "ash", "/bin/ash": "ash"},
    command=("sh",),
    directories=("/bin", "/dev", "/etc", "/proc", "/sys", "/usr/bin", "/usr/sbin", "/var/spool"),
    empty_directories=("/home", "/root", "/tmp", "/var/www"),
    optional_entries=("lib", "lib64", "run"),
)
_LINUX_DIRECTORIES = (
    *("/bin", "/dev", "/etc", "/lib", "/media", "/proc", "/run", "/sbin", "/sys"),
    *("/usr/bin", "/usr/local/bin", "/usr/sbin", "/var/lib", "/var/log", "/var/run"),
)
_ALPINE = StockImage(
    name="alpine",
    shells=_BUSYBOX.shells,
    command=("/bin/sh",),
    directories=_LINUX_DIRECTORIES,
    empty_directories=("/home", "/mnt", "/opt", "/root", "/srv", "/tmp", "/var/tmp"),
    optional_entries=(),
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
    command=("bash",),
    directories=(*_LINUX_DIRECTORIES, "/home", "/root"),
    empty_directories=("/boot", "/mnt", "/opt", "/srv", "/tmp", "/var/tmp"),
    optional_entries=("lib32", "lib64", "libx32", "bin.usr-is-merged", "lib.usr-is-merged", "sbin.usr-is-merged"),
)
_UBUNTU = _DEBIAN._replace(name="ubuntu", command=("/bin/bash",))

STOCK_IMAGES = (_BUSYBOX, _ALPINE, _BASH, _DEBIAN, _UBUNTU)
_BY_REPOSITORY = {prefix + image.name: image for image in STOCK_IMAGES for prefix in REPOSITORY_PREFIXES}


def find_stock_image(reference: str) -> StockImage | None:
    """Return the stock image that a reference such as `busybox:1.36` names, or None for any other image."""
    return _BY_REPOSITORY.get(reference.partition("@")[0].partition(":")[0])
