"""Check that a container can be configured, created and started, once its image is present. All functions are pure."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import list_container_statuses
from kube32_sim.kubelet.linux.images import check_image_name, complete_image_name
from kube32_sim.kubelet.linux.start_checks import cgroups, process, security
from kube32_sim.kubelet.linux.start_checks.filesystem import (
    ABSENT,
    UNKNOWN,
    UNREACHABLE,
    Filesystem,
    build_empty_dir_tree,
    is_read_only_storage,
    list_mounts,
)
from kube32_sim.kubelet.linux.start_checks.findings import Assumption, Finding, build_start_error
from kube32_sim.kubelet.linux.start_checks.mounts import mount_all
from kube32_sim.kubelet.linux.start_checks.paths import clean_path, has_long_name
from kube32_sim.kubelet.runtime import commands
from kube32_sim.kubelet.runtime.interface import Environment, RuntimeView, get_security_setting, iter_containers
from kube32_sim.kubelet.runtime.mounted_sources import SourceVersions
from kube32_sim.kubelet.runtime.references import expand_words
from kube32_sim.kubelet.runtime.sources import Description
from kube32_sim.kubelet.runtime.stock_images import find_stock_image
from kube32_sim.kubelet.state.pod import INVALID_IMAGE_NAME, format_pod
from kube32_sim.kubelet.state.rejection import CONFIG_ERROR, CREATE_ERROR, Rejection


class ContainerInputs(NamedTuple):
    """A container, and all that its start depends on. `sources` has the objects behind the pod's volumes."""

    pod: JsonObject
    spec: JsonObject
    node: JsonObject
    environment: Environment
    sources: SourceVersions
    description: Description = "none"


def check_container(inputs: ContainerInputs) -> Iterator[Finding]:
    """Check a container in the order of a real start. Only the findings up to the first failure are meaningful."""
    pod, spec = inputs.pod, inputs.spec
    name = spec["name"]
    context = security.merge_contexts(pod, spec)
    mounts = list_mounts(pod, spec, inputs.environment, inputs.sources)

    # The kubelet's steps.
    if spec.get("imagePullPolicy") == "Never" and inputs.description == "none":
        yield from _check_preloaded_image(spec.get("image", ""), inputs.node)
    for image in filter(None, (get_nested(mount.volume, "image.reference") for mount in mounts)):
        if problem := check_image_name(image):
            yield Rejection(INVALID_IMAGE_NAME, f'couldn\'t parse image name "{image}": {problem}', name)
    if inputs.description == "none":
        yield from security.check_image_user(spec.get("image", ""), context)
    yield from _check_target(pod, spec)
    yield from _check_configuration(pod, spec)
    for mount in mounts:
        if mount.source == UNREACHABLE or has_long_name(mount.root):
            problem = f'failed to prepare subPath for volumeMount "{mount.volume["name"]}" of container "{name}"'
            yield Rejection(CONFIG_ERROR, problem, name)
        elif mount.source == UNKNOWN and is_read_only_storage(mount.volume):
            sub_path = mount.shown_root[1:]
            yield Assumption(f'the read-only volume "{mount.volume["name"]}" already has the subPath {sub_path}')

    # containerd's steps.
    if problem := security.check_selinux_level(context):
        yield Rejection(CREATE_ERROR, f"failed to generate container spec: {problem}", name)
    yield from security.check_profiles(pod, spec)

    # runc's steps.
    memory = cgroups.get_limit(spec, "memory") or cgroups.get_limit(pod["spec"], "memory")
    problem = cgroups.check_limits(memory=memory, cpus=cgroups.get_limit(spec, "cpu"))
    if problem := problem or security.check_mapped_ids(pod["spec"], context):
        yield build_start_error(problem)
    if 0 < memory < cgroups.SAFE_MEMORY_LIMIT:
        yield Assumption("the node's container runtime can work within a memory limit below 6Mi")
    # A test that sets a container's behavior, for example with a ContainerBehavior, often names an image such as
    # busybox as a placeholder. Treat the image's files as unknown then, so that a program that it lacks is no error.
    files = Filesystem(find_stock_image(spec.get("image", "")) if inputs.description == "none" else None)
    if mounts:
        yield from mount_all(pod, files, mounts)
    yield from _check_process(inputs, files, context)


def _check_preloaded_image(image: str, node: JsonObject) -> Iterator[Assumption]:
    names = (name for entry in get_nested(node, "status.images") or () for name in entry.get("names") or ())
    if complete_image_name(image) not in map(complete_image_name, names):
        yield Assumption(f"the node already has the image {image}, which has imagePullPolicy Never")


def _check_target(pod: JsonObject, spec: JsonObject) -> Iterator[Rejection]:
    """Check that the container whose processes an ephemeral container joins is running."""
    target = spec.get("targetContainerName")
    if not target:
        return
    statuses = list_container_statuses(pod.get("status") or {})
    status = next((status for status in statuses if status["name"] == target), {})
    if not status.get("containerID"):
        yield Rejection(CONFIG_ERROR, f"unable to find target container {target}", spec["name"])
    elif "running" not in (status.get("state") or {}):
        problem = f'invalid target container: container "{target}" is not running - in state CONTAINER_EXITED'
        yield Rejection(CREATE_ERROR, f"failed to generate container spec: {problem}", spec["name"])


def _check_configuration(pod: JsonObject, spec: JsonObject) -> Iterator[Finding]:
    name = spec["name"]
    for path in (device["devicePath"] for device in spec.get("volumeDevices") or ()):
        if not path.startswith("/"):
            yield Rejection(CONFIG_ERROR, f"error DevicePath `{path}` must be an absolute path", name)
    sources = [variable["valueFrom"] for variable in spec.get("env") or () if variable.get("valueFrom")]
    if sources and (problem := find_unknown_container(pod, sources)):
        yield Rejection(CONFIG_ERROR, problem, name)
    for reference in filter(None, (source.get("fileKeyRef") for source in sources)):
        volume, path = reference["volumeName"], reference["path"]
        if reference.get("optional"):
            continue
        if build_empty_dir_tree(pod, spec, volume).find(clean_path(path)) == ABSENT:
            yield Rejection(CONFIG_ERROR, "couldn't parse env file", name)
        yield Assumption(f'the file {path} in the volume "{volume}" sets {reference["key"]}')


def find_unknown_container(pod: JsonObject, sources: Iterable[JsonObject]) -> str:
    """Return the kubelet's error if the `resourceFieldRef` of a variable or file names no container, or ""."""
    names = {spec["name"] for spec, kind in iter_containers(pod) if kind != "ephemeral"}
    wanted = (get_nested(source, "resourceFieldRef.containerName") for source in sources)
    return next((f"container {name} not found" for name in wanted if name and name not in names), "")


def _check_process(inputs: ContainerInputs, files: Filesystem, context: JsonObject) -> Iterator[Finding]:
    spec = inputs.spec
    variables = inputs.environment.variables
    directory = spec.get("workingDir") or ""
    if directory:
        yield from process.check_working_directory(files, directory)
    # Without `command`, the arguments go to the image's entrypoint, which is known only for the stock images.
    known = commands.find_command(spec) if spec.get("command") or files.image else None
    command = expand_words(known or ("entrypoint", *(spec.get("args") or ())), variables)
    if inputs.description != "program":
        is_resolved = "$(" not in command[0] and variables.get("PATH", "") is not None
        if known and is_resolved:
            yield from process.check_program(files, known[0], inputs.environment, directory, context)
        if files.mounts:
            yield from process.check_system_directories(files)
    yield from process.check_strings(command, variables)


def check_non_root(pod: JsonObject, spec: JsonObject, runtime: RuntimeView) -> str:
    """Return why `runAsNonRoot` keeps a container from starting, or "". An unknown user passes."""
    if not get_security_setting(pod, spec, "runAsNonRoot"):
        return ""
    subject = f'(pod: "{format_pod(pod)}", container: {spec["name"]})'
    run_as = get_security_setting(pod, spec, "runAsUser")
    if run_as is not None:
        return f"container's runAsUser breaks non-root policy {subject}" if run_as == 0 else ""
    user = runtime.get_image_user(spec["name"])
    if isinstance(user, str):
        problem = f"image has non-numeric user ({user}), cannot verify user is non-root"
        return f"container has runAsNonRoot and {problem} {subject}"
    return f"container has runAsNonRoot and image will run as root {subject}" if user == 0 else ""
