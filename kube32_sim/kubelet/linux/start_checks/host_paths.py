"""Check the types of `hostPath` volumes against what every Linux node has. All functions are pure."""

import posixpath
from collections.abc import Iterable, Iterator, Mapping

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.linux.start_checks.findings import Assumption, Finding, build_mount_rejection
from kube32_sim.kubelet.linux.start_checks.paths import clean_path, list_parents

_DIRECTORIES = (
    *("/", "/bin", "/boot", "/home", "/lib", "/lib/modules", "/media", "/mnt", "/opt", "/root", "/sbin", "/srv"),
    *("/dev", "/dev/pts", "/dev/shm", "/etc", "/etc/ssl", "/etc/ssl/certs", "/run", "/tmp"),
    *("/proc", "/proc/1", "/proc/net", "/proc/sys", "/proc/sys/fs", "/proc/sys/kernel", "/proc/sys/net"),
    *("/sys", "/sys/block", "/sys/bus", "/sys/class", "/sys/dev", "/sys/devices", "/sys/firmware", "/sys/module"),
    *("/sys/fs", "/sys/fs/bpf", "/sys/fs/cgroup", "/sys/kernel", "/sys/kernel/debug", "/sys/kernel/tracing"),
    *("/usr", "/usr/bin", "/usr/lib", "/usr/local", "/usr/local/bin", "/usr/sbin", "/usr/share"),
    *("/var", "/var/lib", "/var/log", "/var/log/containers", "/var/log/pods", "/var/run", "/var/tmp"),
    *("/var/lib/kubelet", "/var/lib/kubelet/device-plugins", "/var/lib/kubelet/plugins", "/var/lib/kubelet/pods"),
    *("/var/lib/kubelet/plugins_registry", "/var/lib/kubelet/pod-resources"),
)
_FILES = (
    *("/etc/group", "/etc/hostname", "/etc/hosts", "/etc/machine-id", "/etc/os-release", "/etc/passwd"),
    *("/etc/resolv.conf", "/proc/cpuinfo", "/proc/meminfo", "/proc/stat"),
)
_DEVICES = ("/dev/full", "/dev/kmsg", "/dev/null", "/dev/random", "/dev/tty", "/dev/urandom", "/dev/zero")
NODE_PATHS = (
    dict.fromkeys(_DIRECTORIES, "Directory") | dict.fromkeys(_FILES, "File") | dict.fromkeys(_DEVICES, "CharDevice")
)
"""The `hostPath` type of each path that every node has."""

_NOUNS = {
    "Directory": "directory",
    "File": "file",
    "Socket": "socket file",
    "CharDevice": "character device",
    "BlockDevice": "block device",
}


def check_host_path(name: str, source: JsonObject, created: Mapping[str, str]) -> Iterator[Finding]:
    """Check the `hostPath` source of a volume. `created` has the types of the paths that the node has made for pods."""
    declared = source.get("type")
    if not declared:
        return
    path = clean_path(source["path"])
    expected = declared.removesuffix("OrCreate")
    if path in NODE_PATHS:
        if NODE_PATHS[path] != expected:
            problem = f"hostPath type check failed: {source['path']} is not a {_NOUNS[expected]}"
            yield build_mount_rejection(name, problem)
    elif declared == "FileOrCreate":
        # The kubelet creates the file, but not its directory.
        parent = posixpath.dirname(path)
        if NODE_PATHS.get(parent, created.get(parent)) != "Directory":
            yield Assumption(f"the node has the directory {parent}, in which to create the hostPath {path}")
    elif declared != "DirectoryOrCreate" and created.get(path) != expected:
        yield Assumption(f"the node has a {_NOUNS[expected]} at the hostPath {path}")


def list_created_paths(volumes: Iterable[JsonObject]) -> dict[str, str]:
    """Return the type of each host path that the kubelet creates for a pod's volumes, unless it exists."""
    created: dict[str, str] = {}
    for source in (volume["hostPath"] for volume in volumes if "hostPath" in volume):
        path = clean_path(source["path"])
        if source.get("type") == "DirectoryOrCreate":
            created |= dict.fromkeys((*list_parents(path), path), "Directory")
        elif source.get("type") == "FileOrCreate":
            created[path] = "File"
    return created
