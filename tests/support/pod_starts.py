"""Build pods for tests of the start checks, and start many of them in one cluster."""

import base64
from collections.abc import Mapping
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, CSI_DRIVERS, EVENTS, PODS, SECRETS, Resource
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster

RUNTIME_CLASSES = Resource("node.k8s.io", "v1", "runtimeclasses")
STARTS = "Running"
CONFIG = {"configMap": {"name": "app"}}
SCRIPTS = {"configMap": {"name": "app", "defaultMode": 0o755}}
SECRET = {"secret": {"secretName": "app"}}
EMPTY: JsonObject = {"emptyDir": {}}

_FILES = {
    "app.conf": "mode=fast\n",
    "run.sh": "#!/bin/sh\nsleep 600\n",
    "bash.sh": "#!/bin/bash\nsleep 600\n",
    "windows.sh": "#!/bin/sh\r\nsleep 600\r\n",
    "bare.sh": "sleep 600\n",
}
_SECRETS = {"password": b"example", "null": b"a\0b", "latin": b"caf\xe9"}


def mount(path: str, source: JsonObject, **fields: Any) -> JsonObject:
    """Describe a mount together with its volume's source, for `build_pod`."""
    return {"mountPath": path, "source": source, **fields}


def host_path(path: str, kind: str = "") -> JsonObject:
    return {"hostPath": {"path": path, "type": kind}}


def from_secret(key: str, **fields: Any) -> list[JsonObject]:
    return [{"name": "VALUE", "valueFrom": {"secretKeyRef": {"name": "app", "key": key, **fields}}}]


def unnamed_pod(
    *mounts: JsonObject, spec: JsonObject | None = None, metadata: JsonObject | None = None, **fields: Any
) -> JsonObject:
    """Return a pod whose container has `fields` and `mounts`. Unnamed volumes are v0, v1 and so on."""
    entries = [{"name": f"v{index}", **entry} for index, entry in enumerate(mounts)]
    volumes = {entry["name"]: {"name": entry["name"], **entry.pop("source")} for entry in entries}
    body = {"containers": [container(volumeMounts=entries, **fields)], "volumes": list(volumes.values())}
    return {"metadata": metadata or {}, "spec": body | (spec or {})}


async def create_sources(pods: PodCluster) -> None:
    """Create the objects that the pods of these tests refer to."""
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": _FILES})
    data = {key: base64.b64encode(value).decode() for key, value in _SECRETS.items()}
    await pods.client.create(SECRETS, "default", {"metadata": {"name": "app"}, "data": data})
    for handler in ("runc", "runsc"):
        await pods.client.create(RUNTIME_CLASSES, "", {"metadata": {"name": handler}, "handler": handler})
    await pods.client.create(CSI_DRIVERS, "", {"metadata": {"name": "disks.example.com"}, "spec": {}})


async def describe_start(pods: PodCluster, name: str = "p") -> str:
    """Return the state of a pod's main container, its log and the pod's warnings, or just `STARTS` if all is well."""
    status = await pods.get_status(name)
    if "reason" in status:
        return str(status["reason"])
    main = await pods.get_container(name=name)
    if ended := main["state"].get("terminated") or main["lastState"].get("terminated"):
        return f"{ended['reason']}:{ended['exitCode']} {ended.get('message') or await pods.read_log(name=name)}".strip()
    events = await pods.client.list(EVENTS, "default", field_selector=f"involvedObject.name={name},type=Warning")
    warnings = (f"{event['reason']}: {event['message']}" for event in events.items)
    return " ".join([await pods.get_state(name=name), *warnings])


async def start_all(manifests: Mapping[str, JsonObject]) -> dict[str, str]:
    """Create pods in one cluster, in order, and return `describe_start` of each under its key."""
    async with running_pod_cluster(nodes=3, pod_start_latency=None) as pods:
        await create_sources(pods)
        names = {}
        for index, (key, pod) in enumerate(manifests.items()):
            metadata = {"name": f"p{index}", **pod["metadata"]}
            names[key] = metadata["name"]
            await pods.client.create(PODS, "default", {**pod, "metadata": metadata})
        await pods.advance(3)
        return {key: await describe_start(pods, name) for key, name in names.items()}
