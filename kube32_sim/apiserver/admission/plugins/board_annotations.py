"""Check kube32's annotations on pods and pod templates: reject malformed ones, and warn about unsimulated ones."""

from base64 import b64decode, b64encode
from collections.abc import Iterator

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.kube32 import WASM_BASE64
from kube32_sim.apis.kube32.pin_annotations import is_pin_annotation, parse_pins
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.pod_security import POD_TEMPLATE_PATHS

_OWN_PATH = "metadata.annotations"
ANNOTATION_PATHS = {
    PODS: (_OWN_PATH,),
    **{key: (_OWN_PATH, ".".join((*path, _OWN_PATH))) for key, path in POD_TEMPLATE_PATHS.items()},
}
"""Paths of the annotations that can hold a module. The last path of each resource leads to the pod's annotations."""
_MIGRATION = "kube32.io/migration"
_PREFER_NODES = "kube32.io/prefer-nodes"
_UNSIMULATED_EFFECTS = {
    _PREFER_NODES: "the scheduler prefers no node; use a nodeSelector",
    "kube32.io/placement": (
        "the pod is neither placed nor moved by a board's speed, nor moved to its hardware; use a nodeSelector"
    ),
    "kube32.io/checkpoint-interval": "no Checkpoint is saved periodically; create one yourself",
    "kube32.io/blobs": "boards store no blobs, so the pod runs even if one is missing",
    _MIGRATION: "Auto does not move the pod off a full node; create a Checkpoint to move it",
}
_TO_STANDARD_BASE64 = str.maketrans("-_", "+/", " \t\r\n")


def validate(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """Raise a 422 ApiError if a new or changed annotation is malformed."""
    resource_type = context.resource_type
    if causes := list(find_errors(resource_type.group_resource, obj, old, context.subresource)):
        raise errors.invalid(resource_type.group, resource_type.kind, obj["metadata"].get("name", ""), causes)


def find_errors(
    resource: GroupResource, obj: JsonObject, old: JsonObject | None = None, subresource: str = ""
) -> Iterator[errors.FieldError]:
    """Yield an error for each malformed annotation.

    Unchanged annotations are not checked, so that objects imported with malformed values can still be updated.
    """
    paths = ANNOTATION_PATHS.get(resource, ())
    for path in paths:
        for name, text in (get_nested(obj, path) or {}).items():
            checked = name == WASM_BASE64 or (path == paths[-1] and is_pin_annotation(name))
            if not checked or (old and (get_nested(old, path) or {}).get(name) == text):
                continue
            field = f"{path}[{name}]"
            if name == WASM_BASE64 and subresource:  # Only writes to the main resource store the module.
                yield errors.forbidden_field(field, f"may not be set through the {subresource} subresource")
            elif problem := _find_problem(name, text):
                yield errors.invalid_value(field, text if len(text) <= 80 else f"{text[:40]}...", problem)


def _describe_effect(name: str, config: AdmissionConfig) -> str:
    has_remedy = name == _PREFER_NODES and config.release_remedy is not None
    return _UNSIMULATED_EFFECTS[name] + (f", or {config.release_remedy}" if has_remedy else "")


def collect_warnings(
    obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> list[str]:
    """Return a warning for each new or changed annotation that has an effect in kube32, but not in the simulator."""
    return [
        f"{path}[{name}] is not simulated: {_describe_effect(name, config)}"
        for path in ANNOTATION_PATHS[context.resource_type.group_resource]
        for name, text in (get_nested(obj, path) or {}).items()
        if name in _UNSIMULATED_EFFECTS
        and (name != _PREFER_NODES or not config.prefers_nodes)
        and (name != _MIGRATION or text == "Auto")
        and (get_nested(old, path) or {}).get(name) != text
    ]


def _find_problem(name: str, text: str) -> str:
    if name != WASM_BASE64:
        try:
            parse_pins(name, text)
        except ValueError as error:
            return str(error)
    elif text.startswith("sha256:"):  # The registry has already replaced the digests that it knows.
        return "no module with this digest is stored; set the base64-encoded module instead"
    elif text and not decode_module(text):
        return "must be a base64-encoded module, or sha256:<digest> of a stored module"
    return ""


def decode_module(text: str) -> bytes:
    """Decode standard or URL-safe base64, returning empty bytes if `text` is invalid.

    Padding is optional, and whitespace is ignored.
    """
    digits = text.translate(_TO_STANDARD_BASE64).rstrip("=")
    padded = digits + "=" * (-len(digits) % 4)
    try:
        module = b64decode(padded, validate=True)
    except ValueError:
        return b""
    return module if b64encode(module).decode() == padded else b""  # Leftover bits indicate truncated or plain text.
