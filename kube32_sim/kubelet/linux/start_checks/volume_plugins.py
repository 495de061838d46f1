"""Check what the kubelet's volume plugins need in order to set a volume up. All functions are pure."""

import re
from collections.abc import Iterator, Mapping

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.quantity import is_quantity, parse_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.csi import MIGRATED_SOURCES, SIMULATED_DRIVER
from kube32_sim.kubelet.linux.start_checks.container import find_unknown_container
from kube32_sim.kubelet.linux.start_checks.findings import Assumption, Finding, build_mount_rejection
from kube32_sim.kubelet.linux.start_checks.host_paths import NODE_PATHS, check_host_path
from kube32_sim.kubelet.linux.start_checks.inputs import VolumeInputs
from kube32_sim.kubelet.linux.start_checks.paths import MAX_NAME_BYTES, clean_path, has_long_name, list_parents
from kube32_sim.kubelet.runtime.interface import iter_containers
from kube32_sim.kubelet.runtime.mounted_sources import iter_projection_sources
from kube32_sim.kubelet.state.rejection import FAILED_MOUNT, Rejection

# The minor version of Kubernetes that removed or disabled each plugin. The API still accepts these volumes.
_REMOVED_PLUGINS = {
    "photonPersistentDisk": 16,
    "scaleIO": 22,
    "flocker": 25,
    "quobyte": 25,
    "storageos": 25,
    "glusterfs": 26,
    "cephfs": 31,
    "rbd": 31,
    "gitRepo": 33,
}
_EXTERNAL_STORAGE = frozenset(
    ("nfs", "iscsi", "fc", "flexVolume", "azureFile", "portworxVolume", "vsphereVolume")
).union(MIGRATED_SOURCES, _REMOVED_PLUGINS)


def check_volume(
    pod: JsonObject, node: JsonObject, volume: VolumeInputs, created_paths: Mapping[str, str]
) -> Iterator[Finding]:
    """Check one volume that a container uses. See `check_host_path` for `created_paths`."""
    for kind, settings in volume.source.items():
        if kind == "emptyDir" and (problem := _check_medium(pod, settings.get("medium") or "")):
            yield build_mount_rejection(volume.name, problem)
        elif kind == "csi":
            yield from _check_csi(volume)
        elif kind in _REMOVED_PLUGINS and not _is_older(node, _REMOVED_PLUGINS[kind]):
            yield _reject_removed_plugin(volume.name, kind)
        elif volume.is_provisioned:
            continue
        elif kind == "hostPath":
            yield from check_host_path(volume.name, settings, created_paths)
        elif kind == "local" and (path := clean_path(settings["path"])) not in {*NODE_PATHS, *created_paths}:
            yield Assumption(f'the node has the path {path} of the local volume "{volume.name}"')
        elif kind in _EXTERNAL_STORAGE:
            yield Assumption(f'the node has a driver for the {kind} volume "{volume.name}" and can reach its storage')
    if problem := _check_items(pod, volume.source):
        yield build_mount_rejection(volume.name, problem)


def _is_older(node: JsonObject, minor: int) -> bool:
    """Return whether a node's kubelet predates a version, as in the preview of an old cluster."""
    match = re.match(r"v1\.(\d{1,3})\b", get_nested(node, "status.nodeInfo.kubeletVersion") or "")
    return match is not None and int(match[1]) < minor


def _reject_removed_plugin(name: str, kind: str) -> Rejection:
    if kind == "gitRepo":
        return build_mount_rejection(name, "git-repo volume plugin has been disabled")
    problem = f'failed to get Plugin from volumeSpec for volume "{name}" err=no volume plugin matched'
    return Rejection(FAILED_MOUNT, f"Unable to attach or mount volumes: {problem}")


def _check_medium(pod: JsonObject, medium: str) -> str:
    if medium in ("", "Memory"):
        return ""
    kind, has_size, size = medium.partition("-")
    if kind != "HugePages":
        return f'unknown storage medium "{medium}"'
    owners = (pod["spec"], *(spec for spec, _ in iter_containers(pod)))
    names = (name for owner in owners for name in get_nested(owner, "resources.requests") or ())
    sizes = {parse_value(name.removeprefix("hugepages-")) for name in names if name.startswith("hugepages-")}
    if not has_size and len(sizes) > 1:
        return f"medium: {medium} can't be used if container requests multiple huge page sizes"
    if not sizes or (has_size and not (is_quantity(size) and parse_value(size) in sizes)):
        return f"medium {medium}: hugePages storage requested, but there is no resource request for huge pages"
    return ""


def _check_csi(volume: VolumeInputs) -> Iterator[Finding]:
    source = volume.source["csi"]
    driver = source["driver"]
    mode = "Persistent" if "volumeHandle" in source else "Ephemeral"
    modes = get_nested(volume.driver, "spec.volumeLifecycleModes") or ["Persistent"]
    if volume.driver is not None and mode not in modes:
        supported = " ".join(f'"{name}"' for name in modes)
        yield build_mount_rejection(
            volume.name,
            "kubernetes.io/csi: mounter.SetupAt failed to check volume lifecycle mode: "
            f'volume mode "{mode}" not supported by driver {driver} (only supports [{supported}])',
        )
    registered = {entry.get("name") for entry in get_nested(volume.csi_node, "spec.drivers") or ()}
    if driver not in registered and driver != SIMULATED_DRIVER and not volume.is_provisioned:
        yield Assumption(f"the node has the CSI driver {driver}")


def _check_items(pod: JsonObject, volume: JsonObject) -> str:
    """Return why the files that a volume lists cannot be written, or ""."""
    sources = (settings for _, settings in iter_projection_sources(volume) if not settings.get("optional"))
    items = [item for settings in sources for item in settings.get("items") or ()]
    if not items:
        return ""
    paths = [clean_path(item["path"]) for item in items]
    if any(map(has_long_name, paths)):
        return f"invalid path: filenames must be less than or equal to {MAX_NAME_BYTES} characters"
    if conflicts := {parent for path in paths for parent in list_parents(path)}.intersection(paths):
        return f"open ..data{min(conflicts)}: is a directory"
    return find_unknown_container(pod, items)
