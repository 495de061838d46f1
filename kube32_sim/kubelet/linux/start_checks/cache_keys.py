"""Recognize pods whose containers pass the same checks as those of an earlier pod. All functions are pure.

Checking every pod would make its start about a tenth slower. Only results without any finding are cached.
"""

from collections.abc import Iterator

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.token_volume import TOKEN_VOLUME_PREFIX
from kube32_sim.apis.core.pod.validation.annotations import APP_ARMOR
from kube32_sim.kubelet.runtime.stock_images import find_stock_image

# A pod with less JSON than this, and none of these strings, has no argument or variable that Linux could refuse.
_SMALL_POD_BYTES = 16 << 10
_SUSPICIOUS_STRINGS = (b"$(", b"\\u0000", "\N{REPLACEMENT CHARACTER}".encode(), APP_ARMOR.encode())


def iter_keys(pod: JsonObject, objects: object) -> Iterator[int]:
    """Yield hashes of what the checks of a pod's containers depend on. `objects` identifies the objects that they read.

    The replicas of a workload share the first key. Pods that differ only in harmless arguments, values and
    annotations, such as a launcher's tasks, share the second.
    """
    metadata = pod["metadata"]
    spec: JsonObject = {**pod["spec"], "nodeName": None, "hostname": None, "affinity": None}
    text = _encode(spec, metadata["namespace"], objects, metadata.get("annotations"))
    yield hash(text)
    if len(text) < _SMALL_POD_BYTES and not any(string in text for string in _SUSPICIOUS_STRINGS):
        spec["containers"] = [_remove_strings(container) for container in spec["containers"]]
        yield hash(_encode(spec, metadata["namespace"], objects))


def is_cacheable(spec: JsonObject) -> bool:
    """Return whether the keys cover all inputs of a container's checks. They omit the node and the pod's identity."""
    return not (
        spec.get("imagePullPolicy") == "Never"
        or "targetContainerName" in spec
        or "$(" in _get_program(spec)
        or any("subPathExpr" in mount for mount in spec.get("volumeMounts") or ())
    )


def _encode(spec: JsonObject, *others: object) -> bytes:
    text = orjson.dumps([spec, *others])
    for volume in spec.get("volumes") or ():
        # Remove the name of the ServiceAccount token volume. It has a random suffix, which would give each replica a
        # different cache key.
        if volume["name"].startswith(TOKEN_VOLUME_PREFIX):
            return text.replace(volume["name"].encode(), b"")
    return text


def _remove_strings(spec: JsonObject) -> JsonObject:
    # Drop the literal values of variables other than PATH, but keep their names. A name matters because it can override
    # a variable from `envFrom` whose value Linux would refuse.
    variables = [
        each if "valueFrom" in each or each["name"] == "PATH" else each["name"] for each in spec.get("env") or ()
    ]
    return {**spec, "command": _get_program(spec), "args": None, "env": variables}


def _get_program(spec: JsonObject) -> str:
    """Return the word of a container's spec that may name its program, or "entrypoint" if there is none."""
    words = spec.get("command") or (spec.get("args") if find_stock_image(spec.get("image", "")) else None)
    return str(words[0]) if words else "entrypoint"
