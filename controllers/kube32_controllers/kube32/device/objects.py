"""Build the driver pod and the Service of a Device."""

import re
from hashlib import sha256

import orjson

from kube32_controllers.common.util.ownership import build_controller_reference
from kube32_controllers.kube32.device.discovery import DRIVER_LABEL
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import API_VERSION
from kube32_sim.apis.kube32.i2c_devices import I2C_DEVICE
from kube32_sim.apis.kube32.strategy import DRIVERS

DEVICE_LABEL = "kube32.io/device"
HASH_ANNOTATION = "kube32.io/device-hash"


def _build_metadata(device: JsonObject, name: str, labels: dict[str, str]) -> JsonObject:
    return {
        "name": name,
        "labels": {**labels, DEVICE_LABEL: get_name(device), DRIVER_LABEL: device["spec"]["driver"]},
        "ownerReferences": [build_controller_reference(API_VERSION, "Device", device)],
    }


def build_service(device: JsonObject) -> JsonObject:
    spec = {"selector": {DEVICE_LABEL: get_name(device)}, "ports": [{"name": "http", "port": 80, "targetPort": "http"}]}
    return {"metadata": _build_metadata(device, get_name(device), {}), "spec": spec}


def build_pod(device: JsonObject, node: JsonObject) -> JsonObject:
    """Build the driver pod that runs on `node` for a Device.

    A hash of the pod's spec and annotations is stored in an annotation, so that outdated pods can be detected.
    """
    spec = device["spec"]
    driver = DRIVERS[spec["driver"]]
    interval = spec.get("intervalMs", driver.interval_ms)
    annotations = {"kube32.io/tick-interval": f"{interval}ms"}
    if i2c := spec.get("i2c"):
        mux = f",mux={i2c['mux']['address']}:{i2c['mux']['channel']}" if "mux" in i2c else ""
        annotations[I2C_DEVICE] = f"bus={i2c['bus']},addr={i2c['address']}{mux}"
    resources = {"memory": driver.memory, "hardware.kube32.io/ipc": "1"}
    if driver.resource:
        resources[driver.resource.format_map(spec.get("pins", {}))] = "1"
    port = get_nested(node, "status.daemonEndpoints.kubeletEndpoint.Port") or 7000
    container = {
        "name": "driver",
        "image": spec.get("image", f"wasm://embedded/driver-{spec['driver']}"),
        "ports": [{"name": "http", "containerPort": port}],
        "env": _build_environment(device, interval),
        "resources": {"requests": resources, "limits": resources},
        "securityContext": {"capabilities": {"add": ["CHANNEL_IPC"]}},
    }
    selector = {"kubernetes.io/hostname": get_name(node)}
    pod_spec = {"containers": [container], "nodeSelector": selector, "enableServiceLinks": False}
    annotations[HASH_ANNOTATION] = sha256(orjson.dumps([annotations, pod_spec])).hexdigest()[:10]
    metadata = _build_metadata(device, f"{get_name(device)}-driver", device["metadata"].get("labels", {}))
    return {"metadata": {**metadata, "annotations": annotations}, "spec": pod_spec}


def _build_environment(device: JsonObject, interval_ms: int) -> list[JsonObject]:
    spec = device["spec"]
    values = {
        "DEVICE_NAME": get_name(device),
        "DEVICE_NAMESPACE": device["metadata"]["namespace"],
        "DEVICE_DRIVER": spec["driver"],
        "DEVICE_TOPIC": f"device.{get_name(device)}",
        "DEVICE_INTERVAL_MS": interval_ms,
    }
    if i2c := spec.get("i2c"):
        values |= {"I2C_BUS": i2c["bus"], "I2C_ADDR": i2c["address"]}
    for prefix, field in (("PIN", "pins"), ("CONFIG", "config")):
        for key, value in sorted(spec.get(field, {}).items()):
            values[f"{prefix}_{re.sub('[-.]', '_', key).upper()}"] = value
    texts = {name: value if isinstance(value, str) else orjson.dumps(value).decode() for name, value in values.items()}
    node_name = {"name": "NODE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}
    return [*({"name": name, "value": text} for name, text in texts.items()), node_name]
