"""Builders of minimal Kubernetes objects. Wrap a result in `with_kind` to get a complete manifest."""

from types import ModuleType
from typing import Any

from kube32_sim.apimachinery.types import JsonObject

AMPLE_RESOURCES = {
    "memory": "300Ki",
    "esp32.io/psram": "8Mi",
    "esp32.io/gpio": "30",
    "esp32.io/i2c": "2",
    "esp32.io/uart": "3",
    "esp32.io/adc": "10",
    "esp32.io/rmt-tx": "4",
    "esp32.io/rmt-rx": "4",
}
"""Node resources that are sufficient for most test pods."""

_API_VERSIONS = {"DaemonSet": "apps/v1", "Deployment": "apps/v1", "Job": "batch/v1"}


def with_kind(kind: str, body: JsonObject) -> JsonObject:
    """Add `apiVersion` and `kind` to a core object, DaemonSet, Deployment or Job."""
    return {"apiVersion": _API_VERSIONS.get(kind, "v1"), "kind": kind, **body}


def with_metadata(body: JsonObject, **metadata: Any) -> JsonObject:
    return {**body, "metadata": {**body["metadata"], **metadata}}


def manifest(kind: str, name: str, **fields: Any) -> JsonObject:
    return with_kind(kind, {"metadata": {"name": name}, **fields})


def container(**fields: Any) -> JsonObject:
    return {"name": "c", "image": "i", **fields}


def pod_spec(**fields: Any) -> JsonObject:
    return {"containers": [container()], **fields}


def pod(
    name: str = "",
    *,
    requests: JsonObject | None = None,
    spec: JsonObject | None = None,
    status: JsonObject | None = None,
    **metadata: Any,
) -> JsonObject:
    """Build a Pod with one container.

    Args:
        name: Name of the Pod.
        requests: Resource requests of the default container.
        spec: Additional fields of the spec. `containers` replaces the default container.
        status: The status, which is omitted by default.
        **metadata: Additional metadata fields.
    """
    default = container() if requests is None else container(resources={"requests": requests})
    body = {"metadata": {"name": name, **metadata}, "spec": {"containers": [default], **(spec or {})}}
    return body if status is None else body | {"status": status}


def named_pod(name: str, **spec: Any) -> JsonObject:
    """Build the manifest of a Pod with the given fields in its spec."""
    return with_kind("Pod", pod(name, spec=spec))


def sized_pod(name: str, memory: str = "10Ki", **spec: Any) -> JsonObject:
    """Build the manifest of a Pod that requests memory."""
    return with_kind("Pod", pod(name, requests={"memory": memory}, spec=spec))


def stored_pod(name: str, **fields: Any) -> JsonObject:
    """Build a Pod with a namespace and a UID, for code that is tested without a server. See `pod` for the arguments."""
    return pod(name, **{"namespace": "default", "uid": f"uid-{name}", **fields})


def restarting_pod() -> JsonObject:
    """Build a pod in a crash loop. It keeps the cluster from being idle, so that a long advance takes real time."""
    return pod("restarting", annotations={"sim.kube32.io/run-seconds": "1"})


def pod_manifest(container_fields: JsonObject | None = None, /, **spec: Any) -> JsonObject:
    """Build the manifest of a Pod named `p`, for tests of defaulting and validation."""
    return manifest("Pod", "p", spec={"containers": [container(**(container_fields or {}))], **spec})


def pod_template(app: str, **spec: Any) -> JsonObject:
    return {"metadata": {"labels": {"app": app}}, "spec": pod_spec(**spec)}


def config_map(name: str, **data: Any) -> JsonObject:
    return {"metadata": {"name": name}, "data": data}


def config_map_manifest(name: str = "c", **data: Any) -> JsonObject:
    return with_kind("ConfigMap", config_map(name, **data))


def namespaced_config_map(name: str, namespace: str = "default", **metadata: Any) -> JsonObject:
    """Build the manifest of a ConfigMap in which the metadata matters, as in a snapshot."""
    return with_metadata(config_map_manifest(name, a="b"), namespace=namespace, **metadata)


def stored_config_map(name: str, **data: str) -> JsonObject:
    """Build a ConfigMap with a UID in the namespace `a`, for a store that is tested without a server."""
    return with_metadata(config_map(name, **data), namespace="a", uid=f"uid-{name}")


def config_map_model(client: ModuleType, name: str, **data: str) -> Any:
    """Build a `V1ConfigMap` with the label `app=test`, from the models of a generated client."""
    return client.V1ConfigMap(metadata=client.V1ObjectMeta(name=name, labels={"app": "test"}), data=data)


def node(name: str, *, metadata: JsonObject | None = None, **status: Any) -> JsonObject:
    """Build a ready Node with the resources of a small board."""
    ready = {"type": "Ready", "status": "True"}
    resources = {"memory": "300Ki", "esp32.io/gpio": "20", "pods": "110"}
    return {
        "metadata": {"name": name, **(metadata or {})},
        "status": {"conditions": [ready], "capacity": resources, "allocatable": resources, **status},
    }


def service(name: str, selector: dict[str, str] | None, *, ports: Any = None, **spec: Any) -> JsonObject:
    service_ports = ports or [{"port": 80, "targetPort": 8080}]
    return {
        "metadata": {"name": name},
        "spec": {**({"selector": selector} if selector else {}), "ports": service_ports, **spec},
    }


def service_manifest(annotations: JsonObject | None = None, **spec: Any) -> JsonObject:
    """Build the manifest of a Service named `s`, for tests of defaulting and validation."""
    metadata = {"name": "s"} | ({"annotations": annotations} if annotations else {})
    return with_kind("Service", {"metadata": metadata, "spec": {"ports": [{"port": 80}], **spec}})


def claim_manifest(name: str, **spec: Any) -> JsonObject:
    defaults = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return manifest("PersistentVolumeClaim", name, spec=defaults | spec)


def workload(name: str, **spec: Any) -> JsonObject:
    """Build the fields common to all `apps/v1` workloads. The selector is `app=<name>`."""
    defaults = {"selector": {"matchLabels": {"app": name}}, "template": pod_template(name)}
    return {"metadata": {"name": name}, "spec": defaults | spec}


def deployment(name: str, replicas: int = 1, **spec: Any) -> JsonObject:
    return workload(name, replicas=replicas, **spec)


def deployment_manifest(name: str, replicas: int = 1, **spec: Any) -> JsonObject:
    return with_kind("Deployment", deployment(name, replicas, **spec))


def sized_deployment(name: str, replicas: int, memory: str = "20Ki") -> JsonObject:
    """Build the manifest of a Deployment whose pods request memory."""
    return deployment_manifest(name, replicas, template=pod_template(name, **sized_pod(name, memory)["spec"]))


def replica_set(name: str, replicas: int = 1) -> JsonObject:
    return workload(name, replicas=replicas)


def job(name: str, template: JsonObject, **spec: Any) -> JsonObject:
    return {"metadata": {"name": name}, "spec": {"template": template, **spec}}


DEPLOYMENT = deployment("web", 2, template=pod_template("web", containers=[container(name="web", image="web:1")]))
