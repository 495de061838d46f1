"""Pull a container's image as the upstream kubelet's image manager does. All functions are pure."""

import re
from collections.abc import Callable
from functools import lru_cache
from math import inf

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.sim.container_behaviors import ImagePull
from kube32_sim.kubelet.pods.restarts import double_backoff
from kube32_sim.kubelet.pods.status import format_image_id
from kube32_sim.kubelet.runtime.container_ids import compute_digest
from kube32_sim.kubelet.state.pod import (
    IMAGE_PULL_BACK_OFF,
    INVALID_IMAGE_NAME,
    NEVER_PULL,
    PULL_ERROR_SECONDS,
    ContainerState,
    Waiting,
)
from kube32_sim.kubelet.state.rejection import IMAGE_ERROR

MAX_NAME_LENGTH = 255

# The grammar of the OCI distribution specification's image references. The patterns are compiled on first use.
_HOST_LABEL = r"[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?"
_REGISTRY = rf"(?:{_HOST_LABEL}(?:\.{_HOST_LABEL})*|\[[a-fA-F0-9:]+\])(?::[0-9]+)?"
_PATH_COMPONENT = r"[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*"
_REPOSITORY = (
    rf"{_PATH_COMPONENT}(?:/{_PATH_COMPONENT})*"
    r"(?::\w[\w.-]{0,127})?"
    r"(?:@(?:sha256:[a-f0-9]{64}|sha384:[a-f0-9]{96}|sha512:[a-f0-9]{128}))?"
)

RecordEvent = Callable[[str, str, str], None]  # receives the type, reason and message


@lru_cache(maxsize=256)
def check_image_name(image: str) -> str:
    """Return why an image reference is invalid, or "" if it is valid. kube32's `wasm://` references are valid."""
    if image.startswith("wasm://"):
        return ""
    registry, repository = _split_registry(image)
    path = re.split("[:@]", repository, maxsplit=1)[0]
    if path != path.lower():
        return f"invalid reference format: repository name ({path}) must be lowercase"
    if len(path) > MAX_NAME_LENGTH:
        return f"repository name must not be more than {MAX_NAME_LENGTH} characters"
    is_registry_valid = len(registry) <= MAX_NAME_LENGTH and re.fullmatch(_REGISTRY, registry)
    return "" if is_registry_valid and re.fullmatch(_REPOSITORY, repository, re.ASCII) else "invalid reference format"


def _split_registry(image: str) -> tuple[str, str]:
    """Return the registry of an image reference and the rest of it, with Docker Hub's defaults."""
    registry, slash, repository = image.partition("/")
    if not slash or not (registry == "localhost" or re.search("[.:A-Z]", registry)):
        registry, repository = "docker.io", image
    if registry not in ("docker.io", "index.docker.io"):
        return registry, repository
    return "docker.io", repository if "/" in repository else f"library/{repository}"


def complete_image_name(image: str) -> str:
    """Return a reference with its registry and a tag or digest, as in `docker.io/library/nginx:latest`."""
    registry, repository = _split_registry(image)
    return f"{registry}/{repository}" if ":" in repository else f"{registry}/{repository}:latest"


@lru_cache(maxsize=256)
def build_image_status(image: str) -> JsonObject:
    """Return the `image` and `imageID` that containerd reports for a container. The result must not be modified."""
    name = image if image.startswith(("wasm://", "sha256:")) else complete_image_name(image)
    # containerd records no tag for an image that was pulled by its digest, and reports the image's own ID instead.
    digest = name.partition("@")[2]
    return {"image": f"sha256:{compute_digest(digest)}" if digest else name, "imageID": format_image_id(name)}


def get_wait_end(waiting: Waiting, pull: ImagePull | None) -> float:
    """Return the time at which a container's current wait ends, or infinity if no time is set."""
    if waiting.pulling_since is not None:
        return waiting.pulling_since + (pull.duration if pull is not None else 0.0)
    return inf if waiting.until is None else waiting.until


def ensure_image(
    spec: JsonObject, container: ContainerState, pull: ImagePull | None, now: float, record: RecordEvent
) -> Waiting | None:
    """Take the next step toward having a container's image. Return None once it is present, or else the new wait.

    The caller must not call this before the container's current wait has ended, unless it has no end time.
    """
    image = spec.get("image", "")
    waiting = container.waiting
    if waiting is not None and waiting.pulling_since is not None:
        return _finish_pull(image, waiting, pull, now - waiting.pulling_since, now, record)
    if waiting is not None and waiting.reason == IMAGE_ERROR:
        return _back_off(image, waiting, now, record)
    if problem := check_image_name(image):
        message = f'Failed to apply default image tag "{image}": couldn\'t parse image name "{image}": {problem}'
        return _refuse(Waiting(INVALID_IMAGE_NAME, message, image), waiting, "InspectFailed", record)
    policy = spec.get("imagePullPolicy", "IfNotPresent")
    was_pulled = container.image == image
    if policy == "Never" and pull is not None and pull.error and not was_pulled:
        message = f'Container image "{image}" is not present with pull policy of Never'
        return _refuse(Waiting(NEVER_PULL, message, image), waiting, NEVER_PULL, record)
    was_failing = waiting is not None and waiting.reason == IMAGE_PULL_BACK_OFF
    if not was_failing and (pull is None or policy == "Never" or (was_pulled and policy != "Always")):
        record(
            "Normal", "Pulled", f'Container image "{image}" already present on machine and can be accessed by the pod'
        )
        return None
    record("Normal", "Pulling", f'Pulling image "{image}"')
    # The previous reason stays in the status while the pull is in progress.
    return (waiting or Waiting("", image=image))._replace(until=None, pulling_since=now)


def _refuse(new: Waiting, old: Waiting | None, event_reason: str, record: RecordEvent) -> Waiting:
    if old is not None and old == new:
        return old
    record("Warning", event_reason, new.message)
    record("Warning", "Failed", f"Error: {new.reason}")
    return new


def _finish_pull(
    image: str, waiting: Waiting, pull: ImagePull | None, seconds: float, now: float, record: RecordEvent
) -> Waiting | None:
    if pull is None or not pull.error:
        elapsed = format_duration(round(seconds, 3))
        record("Normal", "Pulled", f'Successfully pulled image "{image}" in {elapsed} ({elapsed} including waiting)')
        return None
    record("Warning", "Failed", f'Failed to pull image "{image}": {pull.error}')
    record("Warning", "Failed", f"Error: {IMAGE_ERROR}")
    return Waiting(IMAGE_ERROR, pull.error, image, until=now + PULL_ERROR_SECONDS, pull_backoff=waiting.pull_backoff)


def _back_off(image: str, waiting: Waiting, now: float, record: RecordEvent) -> Waiting:
    record("Normal", "BackOff", f'Back-off pulling image "{image}"')
    record("Warning", "Failed", f"Error: {IMAGE_PULL_BACK_OFF}")
    delay = double_backoff(waiting.pull_backoff)
    message = f'Back-off pulling image "{image}": {IMAGE_ERROR}: {waiting.message}'
    return Waiting(IMAGE_PULL_BACK_OFF, message, image, until=now + delay, pull_backoff=delay)
