"""Make a container's mounts one after another, as runc does, and find those that Linux refuses."""

import posixpath
import re
from collections.abc import Iterator, Sequence

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.linux.start_checks.filesystem import (
    ABSENT,
    DIRECTORY,
    UNKNOWN,
    UNREACHABLE,
    Filesystem,
    Mount,
    is_projected,
)
from kube32_sim.kubelet.linux.start_checks.findings import Assumption, Finding, build_init_error
from kube32_sim.kubelet.linux.start_checks.host_paths import NODE_PATHS
from kube32_sim.kubelet.linux.start_checks.paths import has_long_name, is_within
from kube32_sim.kubelet.runtime.interface import iter_containers

# runc allows mounts on these files, which LXCFS and similar tools replace.
_REPLACEABLE_PROC_FILES = (
    *("/proc/cpuinfo", "/proc/diskstats", "/proc/loadavg", "/proc/meminfo", "/proc/slabinfo", "/proc/stat"),
    *("/proc/swaps", "/proc/uptime", "/proc/sys/crypto/fips_enabled", "/proc/sys/kernel/ns_last_pid"),
)
_FILE_EXTENSIONS = (
    *(".cfg", ".cnf", ".conf", ".crt", ".html", ".ini", ".js", ".json", ".pem", ".php", ".properties", ".py", ".sh"),
    *(".toml", ".xml", ".yaml", ".yml"),
)


def mount_all(pod: JsonObject, files: Filesystem, mounts: Sequence[Mount]) -> list[Finding]:
    """Add mounts to `files`, up to the first that fails."""
    findings: list[Finding] = []
    for mount in mounts:
        if problem := _check_mount(files, mount):
            source = mount.volume.get("name") or posixpath.basename(mount.path)
            return [build_init_error(f'error mounting "{source}" to rootfs at "{mount.path}": {problem}')]
        findings += _iter_assumptions(pod, files, mount)
        files.add(mount)
    if files.find("/dev/null") == ABSENT:  # runc creates no devices if a volume replaces /dev.
        findings.append(build_init_error("open /dev/null: no such file or directory"))
    if files.image is None and (path := _find_conflict_in_run(mounts)):
        findings.append(
            Assumption(f"/var/run is not a link to /run, although it is in most images, where mounting {path} fails")
        )
    return findings


def _check_mount(files: Filesystem, mount: Mount) -> str:
    """Return why a mount certainly fails, or ""."""
    path = mount.path
    if path == "/":
        return "mountpoint is on the top of rootfs"
    if path == "/proc" and "hostPath" not in mount.volume:
        return '"/proc" cannot be mounted because it is not of type proc'
    if path.startswith("/proc/") and path not in _REPLACEABLE_PROC_FILES:
        return f'"{path}" cannot be mounted because it is inside /proc'
    if has_long_name(path):
        return "file name too long"
    target = files.find(path)
    if target == UNREACHABLE or {target.kind, mount.source.kind} == {"file", "directory"}:
        return f"mount dst={path}, flags=MS_BIND|MS_REC: not a directory"
    outer = files.find_mount(path)
    if target == ABSENT and outer is not None and outer.is_read_only:
        return f'make mountpoint "{path}": read-only file system'
    return ""


def _iter_assumptions(pod: JsonObject, files: Filesystem, mount: Mount) -> Iterator[Assumption]:
    path = mount.path
    if files.find(path) != UNKNOWN:
        return
    outer = files.find_mount(path)
    if outer is not None:
        inner = outer.locate(files.resolve(path))
        # With the hostPath /a mounted at /x and the hostPath /a/b at /x/b, the inner mount point is the node's /a/b.
        # That is also the source of the inner mount, so it exists and nothing has to be assumed.
        is_own_source = "hostPath" in outer.volume and "hostPath" in mount.volume and inner == mount.root
        if outer.is_read_only and not is_own_source and not _is_prepared(pod, outer, path):
            yield Assumption(f'the read-only volume "{outer.volume["name"]}" already has the mount point {path}')
    elif is_within(path, "/sys"):
        if path not in NODE_PATHS and mount.root != path:
            yield Assumption(f"the node's kernel provides the mount point {path}")
    elif mount.volume and not is_within(path, "/proc"):
        yield from _iter_type_assumptions(pod, mount)


def _is_prepared(pod: JsonObject, outer: Mount, path: str) -> bool:
    """Return whether a writer of a volume has a path's last name in an init command (`mkdir cache`) or a mount."""
    name = posixpath.basename(path)
    for spec, kind in iter_containers(pod):
        mounts = spec.get("volumeMounts") or ()
        if any(mount["name"] == outer.volume["name"] and not mount.get("readOnly") for mount in mounts):
            words = [*(spec.get("command") or ()), *(spec.get("args") or ())] if kind != "container" else []
            if "emptyDir" in outer.volume:
                words += (mount["mountPath"] for mount in mounts)
            if any(name in re.split(r"[^\w.-]", word) for word in words):
                return True
    return False


def _iter_type_assumptions(pod: JsonObject, mount: Mount) -> Iterator[Assumption]:
    """Yield an assumption if the names suggest that a mount point in the image has the wrong type.

    Every mount assumes the right type, so saying that each time would be noise. The usual mistakes are a ConfigMap at
    /etc/nginx/nginx.conf without `subPath` or with a misspelled one, and a single key at /etc/nginx/conf.d.
    """
    path = mount.path
    name = mount.volume["name"]
    if mount.source == DIRECTORY:
        if is_projected(mount.volume) and mount.tree.find(mount.root) == ABSENT:
            cause = f'the volume "{name}" lacks the subPath {mount.shown_root[1:]}, so an empty directory is mounted'
            yield Assumption(f"the image has no file at {path} ({cause})")
        elif path.endswith(_FILE_EXTENSIONS) or NODE_PATHS.get(path) == "File":
            yield Assumption(f'the image has no file at {path} (the volume "{name}" mounts a directory there)')
    elif mount.source.kind == "file":
        stem, extension = posixpath.splitext(posixpath.basename(path))
        loses_name = (
            mount.root.endswith(_FILE_EXTENSIONS)
            and extension in ("", ".d")
            and stem not in posixpath.splitext(mount.root)[0]
        )
        if (loses_name and not stem.startswith(".")) or NODE_PATHS.get(path) == "Directory":
            yield Assumption(f'the image has no directory at {path} (the volume "{name}" mounts a file there)')
    elif path.endswith(_FILE_EXTENSIONS) and mount.is_external and not _is_prepared(pod, mount, mount.root):
        yield Assumption(f'the volume "{name}" has the file {mount.shown_root} (a missing one becomes a directory)')


def _find_conflict_in_run(mounts: Sequence[Mount]) -> str:
    """Return a mount path that fails if /var/run is a link, as the token's does below a Secret at /run/secrets."""
    files = Filesystem(None, {"/var/run": "/run"})
    for mount in mounts if any(is_within(mount.path, "/run") for mount in mounts) else ():
        if _check_mount(files, mount):
            return mount.path
        files.add(mount)
    return ""
