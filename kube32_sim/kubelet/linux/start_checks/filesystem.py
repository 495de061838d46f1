"""Model the files that a container has when it starts, as far as the manifest and the API objects show them.

All paths are clean and absolute. Those within a volume count from the volume's root.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PROJECTED_VOLUME_TYPES
from kube32_sim.apis.core.pod.token_volume import TOKEN_MOUNT_PATH, TOKEN_VOLUME_PREFIX
from kube32_sim.apis.sim.unknown_data import UNKNOWN_KEYS
from kube32_sim.kubelet.linux.start_checks.host_paths import NODE_PATHS
from kube32_sim.kubelet.linux.start_checks.paths import clean_path, is_within, list_parents
from kube32_sim.kubelet.runtime.interface import Environment, find_volume, iter_containers
from kube32_sim.kubelet.runtime.mounted_sources import SourceVersions, get_source_key, iter_projection_sources
from kube32_sim.kubelet.runtime.pod_data import decode_keys
from kube32_sim.kubelet.runtime.references import expand_references
from kube32_sim.kubelet.runtime.stock_images import StockImage

_NETWORK_FILES = ("/etc/hosts", "/etc/hostname", "/etc/resolv.conf")
_TERMINATION_LOG = "/dev/termination-log"
# Matches the paths at, above and below the mounts that every container has.
_NEAR_USUAL_MOUNTS = re.compile(r"/(etc|dev|var)$|/(run|var/run|etc/host|etc/resolv|dev/termination)")


class Entry(NamedTuple):
    """What is at a path. A device or a socket counts as a file, and a path below a file is `unreachable`.

    Attributes:
        mode, data: The permission bits and the contents of a file, if they are known.
    """

    kind: Literal["file", "directory", "absent", "unreachable", "unknown"]
    mode: int | None = None
    data: bytes | None = None


FILE = Entry("file")
DIRECTORY = Entry("directory")
ABSENT = Entry("absent")
UNREACHABLE = Entry("unreachable")
UNKNOWN = Entry("unknown")


class Tree(NamedTuple):
    """The contents of a volume. A path that is not in `entries` is absent, unless it is in an `unknown` directory."""

    entries: Mapping[str, Entry]
    unknown: Sequence[str] = ()

    def find(self, path: str) -> Entry:
        if path in self.entries:
            return self.entries[path]
        if any(self.entries.get(parent, UNKNOWN).kind == "file" for parent in list_parents(path)):
            return UNREACHABLE
        return UNKNOWN if any(is_within(path, directory) for directory in self.unknown) else ABSENT


class Mount(NamedTuple):
    """A bind mount of `root` in `tree` at `path`. `volume` is the entry of the pod's `volumes`, if it is one.

    Messages must use `shown_root`, because `root` may contain the value of a Secret.
    """

    path: str
    tree: Tree
    root: str = "/"
    is_read_only: bool = False
    volume: JsonObject = {}  # noqa: RUF012
    shown_root: str = "/"

    @property
    def source(self) -> Entry:
        """What is mounted. The kubelet creates a missing `subPath` as a directory."""
        entry = self.tree.find(self.root)
        return DIRECTORY if entry == ABSENT else entry

    @property
    def is_external(self) -> bool:
        """Whether the files come from the node or from storage, and not from the pod or from API objects."""
        return not is_projected(self.volume) and "emptyDir" not in self.volume

    def locate(self, path: str) -> str:
        """Return the path in `tree` of a path in the container."""
        return clean_path(self.root, path.removeprefix(self.path))


class Filesystem:
    """An image, with the mounts that have been made on it so far. `links` maps its links to their directories."""

    def __init__(self, image: StockImage | None, links: Mapping[str, str] | None = None) -> None:
        self.image = image
        self.mounts: list[Mount] = []
        self._links = links or _list_links(image)

    def add(self, mount: Mount) -> None:
        self.mounts.append(mount._replace(path=self.resolve(mount.path)))

    def resolve(self, path: str) -> str:
        """Follow the image's symbolic links in a path, unless a mount hides them."""
        for link, target in self._links.items():
            if is_within(path, link) and not any(is_within(link, mount.path) for mount in self.mounts):
                return target + path.removeprefix(link)
        return path

    def find_mount(self, path: str) -> Mount | None:
        """Return the mount that provides a path, or None if the image does."""
        path = self.resolve(path)
        for mount in reversed(self.mounts):
            if is_within(path, mount.path):
                return mount
        return None

    def find(self, path: str) -> Entry:
        path = self.resolve(path)
        mount = self.find_mount(path)
        if mount is not None and mount.path == path:
            return mount.source
        if any(is_within(other.path, path) for other in self.mounts):
            return DIRECTORY
        return _find_in_image(self.image, path) if mount is None else mount.tree.find(mount.locate(path))


def _list_links(image: StockImage | None) -> dict[str, str]:
    if image is None:
        return {}
    links = {link: clean_path(posixpath.join(posixpath.dirname(link), target)) for link, target in image.links.items()}
    if image.toolset == "gnu":
        links |= {path: f"/usr{path}" for path in ("/bin", "/sbin", "/lib")}
    return links


def _find_in_image(image: StockImage | None, path: str) -> Entry:
    if path in ("/", "/dev", "/proc", "/sys"):
        return DIRECTORY
    if image is None:
        return UNKNOWN
    for current in (*list_parents(path), path):
        if current in ("/etc/passwd", "/etc/group", *image.shells):
            return FILE if current == path else UNREACHABLE
        if current not in image.listed_directories and current not in image.other_directories:
            parent, name = posixpath.split(current)
            listing = image.listed_directories.get(parent)
            is_absent = (listing is not None and name not in listing.split()) or image.lacks_shell(current)
            return ABSENT if is_absent else UNKNOWN
    return DIRECTORY


def list_mounts(pod: JsonObject, spec: JsonObject, environment: Environment, sources: SourceVersions) -> list[Mount]:
    """Return a container's mounts, including those that the kubelet and containerd add, in the order of mounting.

    To save time, the mounts that every container has are left out unless another mount could interfere with them.
    """
    entries = spec.get("volumeMounts") or ()
    own = [
        each
        for each in entries
        if each["mountPath"] != TOKEN_MOUNT_PATH or not each["name"].startswith(TOKEN_VOLUME_PREFIX)
    ]
    log_path = clean_path(spec.get("terminationMessagePath") or _TERMINATION_LOG)
    paths = [clean_path(entry["mountPath"]) for entry in own]
    needs_usual_mounts = log_path != _TERMINATION_LOG or any(map(_NEAR_USUAL_MOUNTS.match, paths))
    trees: dict[str, Tree] = {}
    mounts = []
    for entry in entries if needs_usual_mounts else own:
        name = entry["name"]
        volume = find_volume(pod, name)
        if name not in trees:
            trees[name] = _build_tree(pod, spec, volume, sources)
        expression = entry.get("subPathExpr") or ""
        sub_path = entry.get("subPath") or expand_references(expression, environment.variables)
        shown_sub_path = expand_references(expression, environment.public_variables) if expression else sub_path
        tree = Tree({}, ["/"]) if "$(" in sub_path and "subPathExpr" in entry else trees[name]
        host_path = get_nested(volume, "hostPath.path") or ""
        root = clean_path(host_path, sub_path)
        shown_root = clean_path(host_path, shown_sub_path)
        is_read_only = (
            bool(entry.get("readOnly")) or is_read_only_storage(volume) or is_projected(volume) or "image" in volume
        )
        mounts.append(Mount(clean_path(entry["mountPath"]), tree, root, is_read_only, volume, shown_root))
    if needs_usual_mounts:
        file_paths = [*(path for path in _NETWORK_FILES if path not in paths), log_path]
        mounts += (Mount(path, Tree({"/": FILE})) for path in file_paths)
    return sorted(mounts, key=lambda mount: mount.path.count("/"))


def is_projected(volume: JsonObject) -> bool:
    return not volume.keys().isdisjoint(PROJECTED_VOLUME_TYPES)


def is_read_only_storage(volume: JsonObject) -> bool:
    """Return whether a volume's source has `readOnly`, so that not even the kubelet can write to it."""
    return any(get_nested(settings, "readOnly") for settings in volume.values())


def _build_tree(pod: JsonObject, spec: JsonObject, volume: JsonObject, sources: SourceVersions) -> Tree:
    if is_projected(volume):
        return _build_projected_tree(pod, volume, sources)
    if "emptyDir" in volume:
        return build_empty_dir_tree(pod, spec, volume["name"])
    if "hostPath" not in volume:
        return Tree({"/": DIRECTORY}, ["/"])
    types = dict(NODE_PATHS)
    if declared := volume["hostPath"].get("type"):
        types[clean_path(volume["hostPath"]["path"])] = declared
    return Tree({path: DIRECTORY if kind.startswith("Directory") else FILE for path, kind in types.items()}, ["/"])


def build_empty_dir_tree(pod: JsonObject, spec: JsonObject, name: str) -> Tree:
    """Return what an `emptyDir` has before a container's first start. What other containers can write to is unknown."""
    entries = {"/": DIRECTORY}
    unknown: list[str] = []
    sub_paths = []
    for other, kind in iter_containers(pod):
        mounts = other.get("volumeMounts") or ()
        for mount in (mount for mount in mounts if mount["name"] == name):
            root = clean_path(mount.get("subPath") or "")
            if not any(is_within(root, directory) for directory in unknown):
                sub_paths.append(root)
            if "subPathExpr" in mount or (not mount.get("readOnly") and other["name"] != spec["name"]):
                unknown.append(root)
            elif not mount.get("readOnly"):
                # If another mount is nested in this one, runc creates its mount point inside the emptyDir. That path
                # then also appears wherever else the container mounts the emptyDir, so do not treat it as absent.
                unknown += (clean_path(root, path) for path in _iter_nested_paths(mount, mounts))
        if other["name"] == spec["name"] and kind != "container":
            # The containers that follow an init container start after it, so they cannot have written to the volume
            # yet.
            break
    for path in sub_paths:
        entries |= dict.fromkeys((*list_parents(path), path), DIRECTORY)
    return Tree(entries, unknown)


def _build_projected_tree(pod: JsonObject, volume: JsonObject, sources: SourceVersions) -> Tree:
    """Return the contents of a ConfigMap, Secret, downward API or projected volume.

    The kubelet first creates a directory for each mount that any container nests in the volume, even for a file's
    mount. It then links the volume's own files, except where such a directory has taken their name.
    """
    entries = {"/": DIRECTORY}
    for spec, _ in iter_containers(pod):
        mounts = spec.get("volumeMounts") or ()
        for mount in (mount for mount in mounts if mount["name"] == volume["name"]):
            for path in _iter_nested_paths(mount, mounts):
                entries |= dict.fromkeys((*list_parents(path), path), DIRECTORY)
    taken = set(entries)
    files, is_complete = _list_projected_files(volume, sources)
    for path, entry in files.items():
        if "/" + path.split("/")[1] not in taken:
            entries |= dict.fromkeys(list_parents(path), DIRECTORY)
            entries[path] = entry
    return Tree(entries, ["/..data" if is_complete else "/"])


def _iter_nested_paths(outer: JsonObject, mounts: Sequence[JsonObject]) -> Iterator[str]:
    """Yield the mount points that lie directly in a mount, as paths from its root."""
    base = clean_path(outer["mountPath"])
    paths = (clean_path(mount["mountPath"]) for mount in mounts)
    nested = {path.removeprefix(base) for path in paths if path.startswith(f"{base}/")}
    return (path for path in nested if nested.isdisjoint(list_parents(path)))


def _list_projected_files(volume: JsonObject, sources: SourceVersions) -> tuple[dict[str, Entry], bool]:
    """Return the files of a volume by path, and whether it certainly has no others."""
    mode = next(volume[kind] for kind in PROJECTED_VOLUME_TYPES if kind in volume).get("defaultMode", 0o644)
    files = {}
    is_complete = True
    for kind, settings in iter_projection_sources(volume):
        items = settings.get("items") or ([settings] if "path" in settings else [])
        keys: Mapping[str, bytes | None] = {}
        if source_key := get_source_key(kind, settings):
            keys = decode_keys(source_key[0], sources.get(source_key) or {})
            # If the ConfigMap or Secret is empty or missing, its file names are certain only if `items` lists them and
            # the source is not optional. An empty object may be a placeholder, which an operator fills. A missing one
            # may be a Secret that is assumed to exist.
            has_all_keys = UNKNOWN_KEYS not in keys and any(value != b"" for value in keys.values())
            is_complete &= has_all_keys or (bool(items) and not settings.get("optional"))
            items = items or [{"key": key, "path": key} for key in keys if key != UNKNOWN_KEYS]
        for item in items:
            if not settings.get("optional") or item.get("key") in keys:
                data = keys.get(item.get("key", "")) or None
                files[clean_path(item["path"])] = Entry("file", item.get("mode", mode), data)
    return files, is_complete
