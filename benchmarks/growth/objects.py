"""Build the objects that the cases create."""

from kube32_sim.apimachinery.types import JsonObject

LABELS = {"app": "app"}


def build_object(api_version: str, kind: str, name: str, **fields: object) -> JsonObject:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def build_template(script: str = "", *, image: str = "app:1", memory: str = "", **spec: object) -> JsonObject:
    container: JsonObject = {"name": "main", "image": image}
    if script:
        container["command"] = ["sh", "-c", script]
    if memory:
        container["resources"] = {"requests": {"memory": memory}}
    return {"metadata": {"labels": LABELS}, "spec": {"containers": [container], **spec}}


def build_pod(name: str, template: JsonObject) -> JsonObject:
    return build_object("v1", "Pod", name, spec=template["spec"]) | {"metadata": {"name": name, "labels": LABELS}}


def build_named_workload(name: str, template: JsonObject, kind: str = "Deployment", **spec: object) -> JsonObject:
    """Build a workload whose pods have their own `app` label."""
    labels = {"app": name}
    template = template | {"metadata": {"labels": labels}}
    return build_object("apps/v1", kind, name, spec={"selector": {"matchLabels": labels}, "template": template, **spec})


def build_service(name: str = "app") -> JsonObject:
    return build_object("v1", "Service", name, spec={"selector": {"app": name}, "ports": [{"port": 80}]})


def build_config_maps(count: int) -> list[JsonObject]:
    return [build_object("v1", "ConfigMap", f"map-{number}", data={"key": "value"}) for number in range(count)]


def build_pods(count: int, template: JsonObject) -> list[JsonObject]:
    return [build_pod(f"app-{number:04}", template) for number in range(count)]


def build_apps(count: int, replicas: int = 1) -> list[JsonObject]:
    """Build small Deployments, each with a Service."""
    names = [f"app-{number}" for number in range(count)]
    template = build_template(memory="64Mi")
    return [
        obj for name in names for obj in (build_service(name), build_named_workload(name, template, replicas=replicas))
    ]


def build_workload(kind: str, template: JsonObject, **spec: object) -> JsonObject:
    return build_object(
        "apps/v1", kind, "app", spec={"selector": {"matchLabels": LABELS}, "template": template, **spec}
    )


def count_nodes(pods: int) -> int:
    """Return a number of Linux nodes with room for some pods."""
    return 2 + pods // 30
