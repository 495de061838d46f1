"""Create the ContainerBehaviors of `--container-behaviors`."""

from pathlib import Path

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.inputs.documents import parse_strictly
from kube32_sim.apimachinery.inputs.text import InputError, read_text
from kube32_sim.apimachinery.serializer.field_validation import STRICT
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_dns1123_subdomain
from kube32_sim.apis.sim import API_VERSION, GROUP, VERSION
from kube32_sim.apis.sim.container_behaviors import KIND, validate_spec
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.client import CONTAINER_BEHAVIORS, Client
from kube32_sim.client.manifests import Manifest, ManifestError, parse_manifests
from kube32_sim.options import OptionError


def read_behavior_file(path: Path | None) -> list[JsonObject]:
    """Return the objects in a YAML or JSON file, if any. Raise OptionError unless all are valid ContainerBehaviors."""
    if path is None:
        return []
    try:
        documents = parse_strictly(read_text(path, may_time_out=True))
        manifests = parse_manifests((document.value, f"document {n}") for n, document in enumerate(documents, 1))
        if not manifests:
            raise ManifestError("the file contains no objects")
        return [_decode(manifest) for manifest in manifests]
    except (InputError, ManifestError) as error:
        raise OptionError(f"--container-behaviors {path}: {error}") from error


def _decode(manifest: Manifest) -> JsonObject:
    if manifest.api_version != API_VERSION or manifest.kind != KIND:
        raise ManifestError(f"{manifest.display_name}: expected kind {KIND} with apiVersion {API_VERSION}")
    try:
        # Decode strictly, because a misspelled field in `match` would select every container.
        obj, _ = bodies.decode_body(
            orjson.dumps(manifest.obj), "json", bodies.build_body_type(GROUP, VERSION, KIND), STRICT
        )
    except ApiError as error:
        raise ManifestError(f"{manifest.display_name}: {error.message}") from error
    name = obj["metadata"].get("name", "")
    problems = [errors.invalid_value("metadata.name", name, problem) for problem in validate_dns1123_subdomain(name)]
    problems += validate_spec(obj.get("spec") or {})
    if problems:
        raise ManifestError(f"{manifest.source}: {errors.invalid(GROUP, KIND, name, problems).message}")
    return obj


async def apply_behaviors(client: Client, behaviors: list[JsonObject]) -> None:
    """Create ContainerBehaviors, replacing those that an earlier run left in the store."""
    for behavior in behaviors:
        # The file may have been saved from another cluster, with that cluster's UID and resourceVersion.
        metadata = {
            key: value for key, value in behavior["metadata"].items() if key in ("name", "labels", "annotations")
        }
        try:
            await _create_or_replace(client, {"metadata": metadata, "spec": behavior.get("spec") or {}})
        except ApiError as error:
            raise OptionError(f"--container-behaviors: {error.message}") from error


async def _create_or_replace(client: Client, behavior: JsonObject) -> None:
    try:
        await client.create(CONTAINER_BEHAVIORS, "", behavior)
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise
        await client.update(CONTAINER_BEHAVIORS, "", behavior)
