"""Warn about writes that have another effect on a board, because kube32 stores a request's body as it is."""

from kube32_sim.apimachinery.group_resources import DAEMONSETS, DEPLOYMENTS, NODES, SECRETS, SERVICES
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.registry.write import KindHook, Write


class VerbatimWriteHook(KindHook):
    """Hook that warns if a client relies on a default, or on a status update that keeps the rest of a Node."""

    resources = (DAEMONSETS, DEPLOYMENTS, NODES, SECRETS, SERVICES)

    def prepare(self, write: Write) -> None:
        if not write.request.strict:
            return
        warning = _check_node_status(write) if write.request.subresource else _check_defaults(write)
        if warning:
            write.warnings.append(warning)


def _check_defaults(write: Write) -> str | None:
    resource = write.request.resource_type.group_resource
    if resource == DEPLOYMENTS and get_nested(write.obj, "spec.replicas") is None:
        return (
            "spec.replicas: kube32 sets no default, so on a real board, `kubectl describe` of this Deployment panics; "
            "set it to 1"
        )
    if resource == DAEMONSETS and not get_nested(write.obj, "spec.updateStrategy.type"):
        return (
            "spec.updateStrategy.type: kube32 sets no default, so on a real board, `kubectl rollout status` of this "
            "DaemonSet fails; set it to RollingUpdate"
        )
    if resource == SECRETS and write.obj.get("stringData"):
        return "stringData: kube32 does not convert it to data; put the values in data, encoded in base64"
    if resource == SERVICES and _has_unnamed_endpoint_port(write.obj):
        return (
            "spec.ports[0].name: kube32 sets no default, so on a real board, `kubectl describe` of this Service, or of "
            "an Ingress to it, panics once it has an endpoint; name the port"
        )
    return None


def _has_unnamed_endpoint_port(service: JsonObject) -> bool:
    # Only a Service with a selector gets endpoints, and only one with a single port may leave that unnamed.
    ports = get_nested(service, "spec.ports") or ()
    return bool(get_nested(service, "spec.selector")) and len(ports) == 1 and not ports[0].get("name")


def _check_node_status(write: Write) -> str | None:
    if write.request.resource_type.group_resource != NODES or write.body is None:
        return None
    # A body without the UID was not read from the server, so it would also erase a label or cordon that is added later.
    paths = ("metadata.uid", "metadata.labels", "metadata.annotations", "spec")
    if all(get_nested(write.obj, path) == get_nested(write.old, path) for path in paths):
        return None
    return (
        "on kube32, a PUT of a Node's status replaces the whole Node, which erases the labels and the cordon that the "
        "body lacks; use PATCH instead"
    )
