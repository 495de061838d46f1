"""Objects in the shape in which a real kube32 returns them: without defaults, and with hashes of its own."""

import json
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from copy import deepcopy
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from kube32_sim.apimachinery.types import JsonObject
from tests.support.wasm import build_module

MODULE = build_module()
DIGEST = sha256(MODULE).hexdigest()
HELD_MODULE = {"kube32.io/wasm-base64": b64encode(MODULE).decode()}
NAMED_MODULE = {"kube32.io/wasm-sha256": DIGEST, "kube32.io/wasm-size": str(len(MODULE))}
_API_VERSIONS = {"Node": "v1", "Pod": "v1", "Job": "batch/v1", "Device": "kube32.io/v1"}


def build_manifest(kind: str, name: str, spec: JsonObject) -> JsonObject:
    metadata = {"name": name} | ({} if kind == "Node" else {"namespace": "default"})
    return {"apiVersion": _API_VERSIONS.get(kind, "apps/v1"), "kind": kind, "metadata": metadata, "spec": spec}


def build_workload(kind: str, name: str, annotations: Mapping[str, str] | None = None, **spec: object) -> JsonObject:
    image = "wasm://inline/app" if annotations else "wasm://embedded/echo"
    template: JsonObject = {
        "metadata": {"labels": {"app": name}, **({"annotations": dict(annotations)} if annotations else {})},
        "spec": {"containers": [{"name": "c", "image": image, "resources": {"limits": {"memory": "16Ki"}}}]},
    }
    if kind == "Job":
        template["spec"]["restartPolicy"] = "Never"
    else:
        spec["selector"] = {"matchLabels": {"app": name}}
    return build_manifest(kind, name, {**spec, "template": template})


def store(manifest: JsonObject, *owners: JsonObject, **status: object) -> JsonObject:
    """Return a manifest as kube32 stores it. The first owner is its controller."""
    obj = deepcopy(manifest)
    metadata = obj["metadata"]
    uid = f"uid-{obj['kind']}-{metadata['name']}"
    metadata |= {"uid": uid, "generation": 1, "resourceVersion": "1", "creationTimestamp": "2026-01-01T00:00:00Z"}
    for owner in owners:
        reference = {key: owner[key] for key in ("apiVersion", "kind")}
        reference |= {key: owner["metadata"][key] for key in ("name", "uid")}
        metadata.setdefault("ownerReferences", []).append(reference | {"controller": owner is owners[0]})
    return obj | ({"status": status} if status else {})


def build_node() -> JsonObject:
    resources = {"memory": "1Mi"}
    ready = [{"type": "Ready", "status": "True"}]
    node = store(build_manifest("Node", "n", {}), conditions=ready, capacity=resources, allocatable=resources)
    node["metadata"]["labels"] = {"kubernetes.io/hostname": "n", "kube32.io/board": "generic"}
    return node


def build_running_pod(name: str, template: JsonObject, labels: Mapping[str, str], *owners: JsonObject) -> JsonObject:
    manifest = build_manifest("Pod", name, template["spec"] | {"nodeName": "n"})
    manifest["metadata"] |= template["metadata"] | {"labels": {**template["metadata"]["labels"], **labels}}
    container = template["spec"]["containers"][0]
    running = {"running": {"startedAt": "2026-01-01T00:00:00Z"}}
    return store(
        manifest,
        *owners,
        phase="Running",
        conditions=[{"type": "Ready", "status": "True"}],
        containerStatuses=[{"name": container["name"], "ready": True, "restartCount": 0, "state": running}],
    )


def build_cluster(manifests: Sequence[JsonObject]) -> list[JsonObject]:
    """Return the objects of a kube32 before 0.2.0, on which each workload has one running pod, named NAME-pod."""
    objects = [build_node()]
    for manifest in manifests:
        name = manifest["metadata"]["name"]
        status, labels = {
            "Deployment": ({"replicas": 1, "updatedReplicas": 1}, {"pod-template-hash": "p6hgbgg6"}),
            "DaemonSet": (
                {"currentNumberScheduled": 1, "updatedNumberScheduled": 1},
                {"controller-revision-hash": "x4qhqnn6lf"},
            ),
            "Job": ({"active": 1}, {"job-name": name}),
        }[manifest["kind"]]
        owner = store(manifest, observedGeneration=1, **status)
        objects += [owner, build_running_pod(f"{name}-pod", manifest["spec"]["template"], labels, owner)]
    return objects


def build_released_cluster(version: str) -> list[JsonObject]:
    """Return the board `n`, and the Deployment `web` with its pod. Any version but 0.1.0 has the signs of 0.2."""
    node, *others = build_cluster([build_workload("Deployment", "web", replicas=1)])
    storage = {} if version == "0.1.0" else {"kube32.io/storage-medium": "flash"}
    node["metadata"]["annotations"] = {
        "kube32.io/firmware-version": version,
        "kube32.io/memory-free": "900Ki",
        **storage,
    }
    return [node, *others]


def build_device_with_driver() -> tuple[JsonObject, JsonObject]:
    """Return the Device `t` and its running pod."""
    device = store(build_manifest("Device", "t", {"driver": "chip-temp", "nodeName": "n", "activation": "Always"}))
    ports = [{"name": "http", "containerPort": 7000}]
    container = {"name": "driver", "image": "wasm://embedded/driver-chip-temp", "ports": ports}
    metadata = {"labels": {}, "annotations": {"kube32.io/device-hash": "0123456789abcdef"}}
    return device, build_running_pod(
        "t-driver", {"metadata": metadata, "spec": {"containers": [container]}}, {}, device
    )


@contextmanager
def serve_objects(objects: Sequence[JsonObject]) -> Iterator[str]:
    """Serve lists of the objects, with discovery and `MODULE`, and yield the URL."""
    documents: dict[str, JsonObject] = {"/version": {"gitVersion": "v1.33.0-kube32"}, "/apis": {"groups": []}}
    for obj in objects:
        group, _, version = obj["apiVersion"].rpartition("/")
        prefix = f"/apis/{group}/{version}" if group else f"/api/{version}"
        if group and prefix not in documents:
            versions = [{"version": version}]
            documents["/apis"]["groups"].append({"name": group, "versions": versions, "preferredVersion": versions[0]})
        plural = f"{obj['kind'].lower()}s"
        if f"{prefix}/{plural}" not in documents:
            entry = {"name": plural, "kind": obj["kind"], "verbs": ["list", "watch"]}
            documents.setdefault(prefix, {"resources": []})["resources"].append(entry)
            documents[f"{prefix}/{plural}"] = {"metadata": {"resourceVersion": "1"}, "items": []}
        documents[f"{prefix}/{plural}"]["items"].append(obj)
    bodies = {path: json.dumps(document).encode() for path, document in documents.items()}
    bodies[f"/apis/kube32.io/v1/images/{DIGEST}"] = MODULE

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = bodies.get(self.path.partition("?")[0])
            self.send_response(404 if body is None else 200)
            self.end_headers()
            self.wfile.write(body or b"")

        def log_message(self, *_: object) -> None:
            """Keep requests out of the output of the command under test."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
