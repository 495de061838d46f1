"""Build the pods and Jobs that the checks send to a node. Sizes are in bytes."""

from __future__ import annotations

from base64 import b64encode

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import WASM_BASE64, wasm

LABELS = {"app": "check"}

_MODULE_THAT_ENDS = wasm.HEADER + (  # Each section has its ID, its length and the number of its entries.
    b"\x01\x04\x01\x60\x00\x00"  # Type 0 has no parameters and no results.
    b"\x03\x02\x01\x00"  # Function 0 has that type,
    b"\x07\x0a\x01\x06_start\x00\x00"  # is the entry point,
    b"\x0a\x04\x01\x02\x00\x0b"  # and returns at once.
)


def build_template(memory: int | None, *, exits: bool = False) -> JsonObject:
    container = {
        "name": "main",
        "image": "wasm://embedded/echo",
        "command": ["true"] if exits else ["sleep", "3600"],
        "resources": {"requests": {"memory": f"{memory // 1024}Ki"}} if memory else {},
    }
    spec = {"containers": [container], "restartPolicy": "Never" if exits else "Always"}
    return {"metadata": {"labels": LABELS}, "spec": spec}


def build_pod(name: str, memory: int | None, **metadata: object) -> JsonObject:
    metadata = {"name": name, "namespace": "default", "labels": LABELS} | metadata
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": build_template(memory)["spec"]}


def build_job_spec(memory: int, *, inline_module: bool = False) -> JsonObject:
    """Return a Job whose command ends. With `inline_module`, its module ends too, which `echo` never does."""
    template = build_template(memory, exits=True)
    if inline_module:
        template["metadata"]["annotations"] = {WASM_BASE64: b64encode(_MODULE_THAT_ENDS).decode()}
        template["spec"]["containers"][0]["image"] = "wasm://inline/true"
    return {"backoffLimit": 0, "template": template}
