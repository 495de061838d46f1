"""Create the files, the user and the environment of a container from its manifest and the table of stock images."""

import posixpath
from collections.abc import Mapping
from functools import lru_cache
from itertools import chain

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.quantity import parse_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime import network_files
from kube32_sim.kubelet.runtime.interface import find_volume, get_security_setting
from kube32_sim.kubelet.runtime.pod_handle import PodHandle
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.references import expand_references
from kube32_sim.kubelet.runtime.scripts.inputs import Projection, ShellInputs
from kube32_sim.kubelet.runtime.scripts.network import ContainerNetwork
from kube32_sim.kubelet.runtime.scripts.state import TERMINATION_LOG, LazyVolume, ShellState
from kube32_sim.kubelet.runtime.stock_images import (
    DEFAULT_PATH,
    NOBODY,
    SHELL_NAMES,
    StockImage,
    find_stock_image,
)
from kube32_sim.kubelet.runtime.volumes import SANDBOX_FILES, SHARED_MEMORY, VolumeLocation, WritableVolume
from kube32_sim.shell import Budget, Container, Image, Mount, User, Volume, list_simulated_programs

# The `script` of a ContainerBehavior always gets Bash and GNU's utilities, whatever the container's image has.
_STAND_IN_IMAGE = Image(shell="bash", toolset="gnu", has_old_bash=False)
_ROOT_CAPABILITIES = User().capabilities
# The root of a `Volume` is always a directory, so a host path that is a file is stored in it under this name.
_HOST_FILE = "file"
_SHARED_MEMORY_BYTES = 64 << 20  # the size of /dev/shm in containerd and CRI-O


def create_shell_state(
    owner: PodHandle, record: AttemptRecord, budget: Budget, inputs: ShellInputs, network: ContainerNetwork | None
) -> ShellState:
    """Create an attempt's container."""
    environment, projections = inputs
    pod = owner.pod
    spec = owner.get_container_spec(record.attempt.name)
    stock = find_stock_image(spec.get("image", ""))
    root = _create_root(budget, stock)
    # On a node, the root directory was last modified when the container runtime created the mount points in it.
    root.root.modified = record.attempt.started_at
    root.holds_secrets = bool(environment.secret_names)
    kubelet_files = Volume(budget, created=record.attempt.started_at)
    kubelet_files.add_file(TERMINATION_LOG, b"", mode=0o666)
    sandbox_files = _open_sandbox_files(owner, budget, record.attempt.started_at)
    is_read_only = bool(get_nested(spec, "securityContext.readOnlyRootFilesystem"))
    mounts = [
        Mount("/", root, is_read_only=is_read_only),
        Mount("/dev/shm", _open_shared_memory(owner, budget, record.attempt.started_at)),
        Mount("/etc/hostname", sandbox_files, "hostname", is_read_only),
        Mount("/etc/resolv.conf", sandbox_files, "resolv.conf", is_read_only),
        Mount("/etc/hosts", sandbox_files, "hosts"),
        Mount(spec.get("terminationMessagePath") or "/dev/termination-log", kubelet_files, TERMINATION_LOG),
    ]
    lazy_volumes: dict[Volume, LazyVolume] = {}
    for entry in spec.get("volumeMounts") or ():
        sub_path = entry.get("subPath") or expand_references(entry.get("subPathExpr") or "", environment.variables)
        mount = _create_mount(owner, budget, entry, sub_path, projections, record.attempt.started_at)
        if mount.volume.is_stale:
            lazy_volumes[mount.volume] = LazyVolume(entry["name"])
        mounts.append(mount)
    image = _describe_image(spec.get("image", ""))
    user = _find_user(pod, spec, record, stock, image)
    variables = _list_runtime_variables(pod, spec, stock, image, user) | environment.variables
    has_stand_in = record.behavior is not None and record.behavior.script is not None
    container = Container(
        budget,
        image=_STAND_IN_IMAGE if has_stand_in else image,
        user=user,
        mounts=mounts,
        environment={name: value for name, value in variables.items() if value is not None},
        is_environment_complete=stock is not None and environment.is_complete,
        unknown_variables=[name for name, value in variables.items() if value is None],
        working_directory=spec.get("workingDir") or ("/" if stock else None),
        hostname=network_files.get_hostname(pod),
        shares_process_namespace=bool(
            pod["spec"].get("shareProcessNamespace") or pod["spec"].get("hostPID") or spec.get("targetContainerName")
        ),
        seed=record.attempt.container_id,
        network=network,
        public_text=[
            *(spec.get("command") or ()),
            *(spec.get("args") or ()),
            *filter(None, environment.public_variables.values()),
        ],
    )
    return ShellState(container, environment.variables, root, kubelet_files, lazy_volumes)


@lru_cache
def _describe_image(reference: str) -> Image:
    stock = find_stock_image(reference)
    if stock is None:
        return Image()
    shells = {posixpath.basename(path) for path in stock.shells}
    utilities = (name for name in list_simulated_programs() if name not in SHELL_NAMES)
    return Image(
        shell=stock.shells["/bin/sh"],
        toolset=stock.toolset,
        programs=frozenset((*stock.shells, *chain.from_iterable(map(stock.list_utility_paths, utilities)))),
        absent_programs=frozenset(SHELL_NAMES) - shells,
        has_old_bash=stock.has_old_bash(reference),
        nslookup=stock.find_nslookup_version(reference),
        user_names=stock.user_names,
        group_names=stock.group_names,
    )


def _create_root(budget: Budget, stock: StockImage | None) -> Volume:
    if stock is None:
        root = Volume(budget, is_known=False, mode=None)
        # Every image is taken to have /tmp. Without it, `kubectl cp` could not tell that this usual target is a
        # directory.
        root.add_directory("/tmp", is_known=False, mode=None)
        return root
    root = Volume(budget, mode=0o755)
    # Adding a directory replaces its contents, so sort the paths to add each parent before its children.
    for path in sorted({*stock.listed_directories, *stock.other_directories} - {"/"}):
        mode = 0o1777 if path.endswith("/tmp") else 0o700 if path == "/root" else 0o755
        root.add_directory(path, is_known=path in stock.listed_directories, mode=mode, owner=stock.owners.get(path, 0))
    listings = stock.listed_directories.items()
    root.add_unknown(f"{directory}/{name}" for directory, names in listings for name in names.split())
    for path, target in stock.links.items():
        root.add_symlink(path, target)
    root.add_file("/etc/passwd", None)
    root.add_file("/etc/group", None)
    return root


def _open_sandbox_files(owner: PodHandle, budget: Budget, now: float) -> Volume:
    """Return the volume with `hostname`, `hosts` and `resolv.conf`, which all containers of a pod share."""
    writable = owner.record.volumes.setdefault(SANDBOX_FILES, WritableVolume(is_known=True))
    if writable.files is None:
        writable.files = Volume(budget, created=now)
        writable.files.add_file("hostname", _encode(f"{network_files.get_hostname(owner.pod)}\n"))
        writable.files.add_file("hosts", _encode(network_files.format_hosts_file(owner.pod, owner.pod_ip)))
        writable.files.add_file("resolv.conf", _encode(network_files.format_resolver_file(owner.pod)))
    return writable.files


def _encode(text: str | None) -> bytes | None:
    return None if text is None else text.encode(errors="replace")


def _open_shared_memory(owner: PodHandle, budget: Budget, now: float) -> Volume:
    """Return the pod's /dev/shm, which all its containers share, and which outlives their restarts."""
    writable = owner.record.volumes.get(SHARED_MEMORY)
    if writable is not None and writable.files is not None:
        return writable.files
    # To save memory, /dev/shm is created only when a script first needs it. Containers that are not simulated may have
    # written to it before then, in which case its contents are unknown.
    writers = [each for each in owner.record.attempts.values() if each.has_unknown_files]
    running = [each for each in writers if each.is_running and (each.obstacle or each.local_rule is not None)]
    is_host = bool(owner.pod["spec"].get("hostIPC"))
    is_known = not (writers or is_host or owner.record.has_lost_state)
    files = Volume(budget, is_known=is_known, mode=0o1777, created=now)
    files.capacity = None if is_host else _SHARED_MEMORY_BYTES
    files.has_unknown_writer = bool(running)
    container_ids = frozenset(each.attempt.container_id for each in running)
    owner.record.volumes[SHARED_MEMORY] = WritableVolume(is_known, unknown_writers=container_ids, files=files)
    return files


def _create_mount(
    owner: PodHandle,
    budget: Budget,
    entry: JsonObject,
    sub_path: str,
    projections: Mapping[str, Projection],
    started_at: float,
) -> Mount:
    name = entry["name"]
    location = owner.volumes.find_writable(name)
    if location is None:
        volume = Volume(budget, created=started_at)
        # A mount with `subPath` never follows updates, so fill it now. Other mounts are filled whenever a script uses
        # them.
        if sub_path:
            projections[name].write_to(volume, with_links=False)
        volume.is_stale = not sub_path
        return Mount(entry["mountPath"], volume, sub_path, is_read_only=True)
    source = find_volume(owner.pod, name)
    volume = _open_volume(owner, location, budget, source)
    inner_path = _HOST_FILE if location.volume.kind == "file" else posixpath.join(location.sub_path, sub_path)
    is_read_only = entry.get("readOnly") or get_nested(source, "persistentVolumeClaim.readOnly")
    return Mount(entry["mountPath"], volume, inner_path, bool(is_read_only))


def _open_volume(owner: PodHandle, location: VolumeLocation, budget: Budget, source: JsonObject) -> Volume:
    group = get_nested(owner.pod, "spec.securityContext.fsGroup")
    writable = location.volume
    is_new = writable.files is None
    if writable.files is None:
        created = owner.clock.now() if writable.is_known else None
        writable.files = Volume(budget, is_known=writable.is_known, mode=location.mode, created=created)
        writable.files.has_unknown_writer = bool(writable.unknown_writers)
        # Nothing is known about a host path that may be a file or a directory. Marking it as stale makes any use of it
        # reach `ContainerShell.fill_volume`, which gives the script up.
        writable.files.is_stale = writable.kind is None
        if writable.kind == "file":
            writable.files.add_file(_HOST_FILE, None, mode=None)
        if get_nested(source, "emptyDir.medium") == "Memory" and get_nested(source, "emptyDir.sizeLimit"):
            writable.files.capacity = parse_value(source["emptyDir"]["sizeLimit"]) or None
    # A kubelet applies `fsGroup` once for each pod, but this runs for each attempt. If the root has the group already,
    # skip it, so that changes which scripts have made to the modes are kept.
    if group is not None and location.follows_fs_group and (is_new or writable.files.root.gid != group):
        writable.files.apply_group(group)
    return writable.files


def _find_user(
    pod: JsonObject, spec: JsonObject, record: AttemptRecord, stock: StockImage | None, image: Image
) -> User:
    """Return the user of a container's processes. The shell takes a string for an ID that only the image knows."""
    reference = spec.get("image", "")
    uid: int | str | None = get_security_setting(pod, spec, "runAsUser")
    if uid is None and record.behavior is not None:
        uid = 0 if record.behavior.user == "root" else record.behavior.user
    if uid is None:
        uid = stock.user if stock else f"the user of {reference}"
    gid: int | str | None = get_security_setting(pod, spec, "runAsGroup")
    if gid is None:
        # A container runtime takes the group from the user's entry in /etc/passwd, and uses 0 if there is no entry.
        groups_by_name = {"": 0, "root": 0, "nobody": NOBODY}
        name = image.find_name("user", uid)
        gid = f"the group of {uid} in {reference}" if name is None else groups_by_name[name]
    context = pod["spec"].get("securityContext") or {}
    groups = {
        group for group in (*(context.get("supplementalGroups") or ()), context.get("fsGroup")) if group is not None
    }
    if stock is not None and uid == 0 and context.get("supplementalGroupsPolicy") != "Strict":
        groups.update(stock.root_groups)
    return User(uid, gid, tuple(sorted(groups)), _list_capabilities(spec))


def _list_capabilities(spec: JsonObject) -> frozenset[str]:
    if get_nested(spec, "securityContext.privileged"):
        return _ROOT_CAPABILITIES
    settings = get_nested(spec, "securityContext.capabilities") or {}
    added = {name.upper().removeprefix("CAP_") for name in settings.get("add") or ()}
    dropped = {name.upper().removeprefix("CAP_") for name in settings.get("drop") or ()}
    base = frozenset() if "ALL" in dropped else _ROOT_CAPABILITIES
    return (base | added) - dropped


def _list_runtime_variables(
    pod: JsonObject, spec: JsonObject, stock: StockImage | None, image: Image, user: User
) -> dict[str, str | None]:
    """Return the variables that the image and the container runtime set, unless the manifest does."""
    variables: dict[str, str | None] = {"HOSTNAME": network_files.get_hostname(pod)}
    if spec.get("tty"):
        variables["TERM"] = "xterm"
    if stock is not None:
        variables |= dict.fromkeys(stock.unknown_variables)
        variables["PATH"] = DEFAULT_PATH
        is_unnamed = image.find_name("user", user.uid) == ""
        variables["HOME"] = "/root" if user.uid == 0 else "/" if is_unnamed else None
    return variables
