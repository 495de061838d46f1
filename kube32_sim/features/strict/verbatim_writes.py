"""Warn about writes that have another effect on a board, because kube32 stores a request's body as it is."""

from kube32_sim.apimachinery.group_resources import DAEMONSETS, DEPLOYMENTS, NODES, SECRETS, SERVICES
from kube32_sim.apimachinery.meta import get_nested, omit_fields
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.options import Firmware
from kube32_sim.options.releases import USE_RELEASE_0_2


class VerbatimWriteHook(KindHook):
    """Hook that warns if a client relies on a default, or on what a status update does to the rest of a Node."""

    resources = (DAEMONSETS, DEPLOYMENTS, NODES, SECRETS, SERVICES)

    def __init__(self, firmware: Firmware) -> None:
        self._firmware = firmware

    def prepare(self, write: Write) -> None:
        if not write.request.strict:
            return
        if not write.request.subresource:
            warning = _check_defaults(write, self._firmware)
        elif self._firmware.api.checks_updates:
            warning = _drop_node_metadata(write)
        else:
            warning = _check_node_status(write)
        if warning:
            write.warnings.append(warning)


def _check_defaults(write: Write, firmware: Firmware) -> str | None:
    resource = write.request.resource_type.group_resource
    if resource == DEPLOYMENTS and get_nested(write.obj, "spec.replicas") is None:
        return (
            "spec.replicas: kube32 sets no default, so on a real board, `kubectl describe` of this Deployment panics; "
            "set it to 1"
        )
    lacks_strategy = resource == DAEMONSETS and not get_nested(write.obj, "spec.updateStrategy.type")
    if lacks_strategy and not firmware.traits.has_upstream_workloads:
        return (
            "spec.updateStrategy.type: kube32 before 0.2 sets no default, so on a real board, `kubectl rollout status` "
            f"of this DaemonSet fails; set it to RollingUpdate, or {USE_RELEASE_0_2}"
        )
    lacks_limit = resource == DAEMONSETS and _rolls_without_limit(write.obj)
    if lacks_limit and _is_from_helm_3(write):
        return (
            "spec.updateStrategy.rollingUpdate.maxUnavailable: kube32 sets no default, so on a real board, Helm 3's "
            "--wait for this DaemonSet panics; set it to 1"
        )
    if resource == SECRETS and write.obj.get("stringData"):
        return "stringData: kube32 does not convert it to data; put the values in data, encoded in base64"
    if resource == SERVICES and _has_unnamed_endpoint_port(write.obj):
        return (
            "spec.ports[0].name: kube32 sets no default, so on a real board, `kubectl describe` of this Service, or of "
            "an Ingress to it, panics once it has an endpoint; name the port"
        )
    return None


def _rolls_without_limit(daemon_set: JsonObject) -> bool:
    is_rolling = get_nested(daemon_set, "spec.updateStrategy.type") != "OnDelete"
    return is_rolling and not get_nested(daemon_set, "spec.updateStrategy.rollingUpdate")


def _is_from_helm_3(write: Write) -> bool:
    http_request = write.request.http_request
    return http_request is not None and http_request.headers.get("User-Agent", "").startswith("Helm/3")


def _has_unnamed_endpoint_port(service: JsonObject) -> bool:
    # Only a Service with a selector gets endpoints, and only one with a single port may leave that unnamed.
    ports = get_nested(service, "spec.ports") or []
    return bool(get_nested(service, "spec.selector")) and len(ports) == 1 and not ports[0].get("name")


def _drop_node_metadata(write: Write) -> str | None:
    """Keep a Node's labels and annotations in a write of its status, and return a warning if the write had others."""
    if write.request.resource_type.group_resource != NODES or write.old is None:
        return None
    stored = {name: dict(write.old["metadata"].get(name) or {}) for name in ("labels", "annotations")}
    sent = write.obj.get("metadata") or {}
    has_changes = any(not (sent.get(name) or {}).items() <= entries.items() for name, entries in stored.items())
    write.obj["metadata"] = omit_fields(sent, stored) | {name: entries for name, entries in stored.items() if entries}
    if not has_changes:
        return None
    return "kube32 ignores the labels and annotations in a write of a Node's status; patch the Node itself"


def _check_node_status(write: Write) -> str | None:
    if write.request.resource_type.group_resource != NODES or write.body is None:
        return None
    # A body without the UID was not read from the server, so it would also erase a label or cordon that is added later.
    paths = ("metadata.uid", "metadata.labels", "metadata.annotations", "spec")
    if all(get_nested(write.obj, path) == get_nested(write.old, path) for path in paths):
        return None
    return (
        "on kube32 before 0.2, a PUT of a Node's status replaces the whole Node, which erases the labels and the "
        f"cordon that the body lacks; use PATCH instead, or {USE_RELEASE_0_2}"
    )
