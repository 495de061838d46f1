"""Build the request bodies for the benchmarks."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

import orjson

from benchmarks.load import Source, encode_request

PODS = "/api/v1/namespaces/default/pods"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
NODES = "/api/v1/nodes"
APPS = "/apis/apps/v1/namespaces/default/deployments"
MERGE = "application/merge-patch+json"
APPLY = "application/apply-patch+yaml"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"
RESOURCE_VERSION = re.compile(rb'"resourceVersion":"(\d+)"')


def build_container(name: str) -> dict[str, Any]:
    """Build a container of about 1 KB."""
    probe = {"httpGet": {"path": "/healthz", "port": "http", "scheme": "HTTP"}, "periodSeconds": 10}
    return {
        "name": name,
        "image": f"registry.example.org/firmware/{name}:v1.4.2",
        "imagePullPolicy": "IfNotPresent",
        "command": ["/firmware", "--config=/etc/config/settings.json", "--verbose"],
        "ports": [{"name": "http", "containerPort": 8080, "protocol": "TCP"}],
        "env": [
            {"name": "SENSOR_PERIOD", "value": "500ms"},
            {"name": "MQTT_HOST", "value": "mqtt.default.svc.cluster.local"},
            {"name": "POD_NAME", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.name"}}},
        ],
        "resources": {"requests": {"memory": "32Ki"}, "limits": {"memory": "32Ki"}},
        "volumeMounts": [{"name": "config", "mountPath": "/etc/config", "readOnly": True}],
        "livenessProbe": probe | {"initialDelaySeconds": 5},
        "readinessProbe": probe,
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "terminationMessagePath": "/dev/termination-log",
        "terminationMessagePolicy": "File",
    }


def build_pod(name: str, *, node: str = "", labels: dict[str, str] | None = None, padding: int = 0) -> dict[str, Any]:
    """Build a pod of 2.5 KB. With `padding`, an annotation of that many bytes replaces one container."""
    annotations = {"prometheus.io/scrape": "true", "prometheus.io/port": "8080"}
    if padding:
        annotations["bulk"] = "f:spec " * (padding // 7)
    spec: dict[str, Any] = {
        "containers": [build_container("sensor")]
        if padding
        else [build_container("sensor"), build_container("uplink")],
        "volumes": [{"name": "config", "configMap": {"name": "settings", "defaultMode": 420}}],
        "restartPolicy": "Always",
        "terminationGracePeriodSeconds": 30,
        "dnsPolicy": "ClusterFirst",
        "serviceAccountName": "default",
        "securityContext": {},
    }
    if node:
        spec["nodeName"] = node
    metadata = {
        "name": name,
        "namespace": "default",
        "labels": {"app.kubernetes.io/name": "sensor", "app.kubernetes.io/part-of": "benchmarks", **(labels or {})},
        "annotations": annotations,
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def build_node(name: str) -> dict[str, Any]:
    """Build a Ready node that fits about 1,000 benchmark pods."""
    capacity = {"cpu": "2", "memory": "64Mi", "pods": "2000", "esp32.io/gpio": "2000"}
    ready = {"type": "Ready", "status": "True", "reason": "KubeletReady", "message": "ready"}
    labels = {"kubernetes.io/hostname": name, "kubernetes.io/arch": "xtensa"}
    status = {"capacity": capacity, "allocatable": capacity, "conditions": [ready]}
    return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}, "status": status}


def build_config_map(name: str) -> dict[str, Any]:
    """Build a ConfigMap with one occurrence of the marker that watchers count."""
    data = {"wifi": "ssid=workshop;channel=6", "period": "500ms", "mark": "~"}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def encode_lease(name: str, second: int, version: str = "") -> bytes:
    """Encode a Lease renewal, optionally with a resourceVersion precondition."""
    metadata = {"name": name, "namespace": "kube-node-lease"}
    if version:
        metadata["resourceVersion"] = version
    minutes, seconds = divmod(second % 3600, 60)
    spec = {
        "holderIdentity": name,
        "leaseDurationSeconds": 40,
        "renewTime": f"2026-01-01T00:{minutes:02}:{seconds:02}.000000Z",
    }
    return orjson.dumps({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec})


def build_renewal_source(versions: dict[str, str], names: list[str], seconds: Sequence[int]) -> Source:
    """Return a request source that creates Leases and renews them with the latest resourceVersion."""
    steps = iter([(name, second) for second in seconds for name in names])
    in_flight: list[str] = []

    def next_request(body: bytes) -> bytes | None:
        if in_flight:
            match = RESOURCE_VERSION.search(body)
            assert match is not None, body
            versions[in_flight.pop()] = match[1].decode()
        name, second = next(steps, ("", 0))
        if not name:
            return None
        in_flight.append(name)
        if name not in versions:
            return encode_request("POST", LEASES, encode_lease(name, second))
        return encode_request("PUT", f"{LEASES}/{name}", encode_lease(name, second, versions[name]))

    return next_request


def build_deployment(name: str, version: str) -> dict[str, Any]:
    """Build a Deployment of 3 KB."""
    sensor = build_container("sensor") | {"image": f"registry.example.org/firmware/sensor:{version}"}
    labels = {"app.kubernetes.io/name": name}
    volumes = [{"name": "config", "configMap": {"name": "settings"}}]
    template = {"containers": [sensor, build_container("uplink")], "volumes": volumes}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "labels": labels},
        "spec": {
            "replicas": 3,
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": template},
        },
    }


def encode_status_patch(number: int) -> bytes:
    """Encode a pod status patch that is different for each `number`."""
    status = {
        "phase": "Running",
        "podIP": f"10.244.{number // 250 % 250}.{number % 250}",
        "startTime": "2026-01-01T00:00:00Z",
        "conditions": [
            {"type": kind, "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}
            for kind in ("Initialized", "Ready", "ContainersReady", "PodScheduled")
        ],
        "containerStatuses": [
            {
                "name": name,
                "image": f"registry.example.org/firmware/{name}:v1.4.2",
                "imageID": f"sha256:{number:064x}",
                "ready": True,
                "restartCount": number,
                "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}},
            }
            for name in ("sensor", "uplink")
        ],
    }
    return orjson.dumps({"status": status})


def encode_create_request(path: str, obj: dict[str, Any]) -> bytes:
    return encode_request("POST", path, orjson.dumps(obj))


def generate_node_requests(count: int) -> Iterator[bytes]:
    return (encode_create_request(NODES, build_node(f"node-{number:04}")) for number in range(count))
