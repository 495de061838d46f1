"""What a recorded worker is given to run, and the format of its recording.

A recording has the requests of three stages: `join`, `run` and `drain`. The names and UIDs of the pods differ in each
run, so it has placeholders for them.
"""

import json
import runpy
from base64 import b64encode
from collections.abc import Iterable
from pathlib import Path

from kube32_sim.apimachinery.types import JsonObject
from tests.support.servers import CLONE

RECORDINGS = Path(__file__).parent / "recorded"
NODE = "bench"
POD_PORT = 7100
MODULE = runpy.run_path(str(CLONE / "examples/wasm_pods/hello.py"))["MODULE"]


def build_template(app, image, annotations=None, **spec):
    container = {"name": "main", "image": image, "resources": {"limits": {"memory": "64Ki"}}}
    return {
        "metadata": {"labels": {"app": app}, "annotations": annotations or {}},
        "spec": {"containers": [container], **spec},
    }


def build_pod(name, annotations=None):
    pod = build_template(name, f"wasm://inline/{name}", annotations, restartPolicy="Never", nodeName=NODE)
    return {"apiVersion": "v1", "kind": "Pod", **pod, "metadata": {"name": name, **pod["metadata"]}}


MANIFESTS = [
    {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web"},
        "spec": {
            "selector": {"matchLabels": {"app": "web"}},
            "template": build_template("web", "wasm://embedded/echo"),
        },
    },
    {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "web"},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]},
    },
    build_pod("hello", {"kube32.io/wasm-base64": b64encode(MODULE).decode()}),
    build_pod("missing"),
]


def list_placeholders(pods: Iterable[JsonObject]) -> dict[str, str]:
    """Return the value of each placeholder."""
    placeholders = {}
    for metadata in (pod["metadata"] for pod in pods):
        app = metadata["labels"]["app"]
        placeholders[f"<uid of {app}>"] = metadata["uid"]
        if metadata["name"] != app:
            placeholders[f"<name of {app}>"] = metadata["name"]
    return placeholders


def load_recording(firmware, replacements):
    """Return the requests of each stage, after replacing texts such as placeholders."""
    text = (RECORDINGS / f"{firmware}.json").read_text(encoding="utf-8")
    for old, new in replacements.items():
        text = text.replace(old, new)
    return json.loads(text)
