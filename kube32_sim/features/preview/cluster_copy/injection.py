"""Repeat on a new pod what mutating webhooks did to the running pods of its workload.

A preview calls no webhook, but the difference between a running pod and its template shows the result.
"""

from collections.abc import Iterable
from copy import deepcopy
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.prepare import unmerge_label_keys

_CONTAINER_LISTS = ("initContainers", "containers")
# Only these fields of an injected container are repeated. The others, such as `volumeMounts`, refer to volumes and
# Secrets that the webhook added too, and the pod would not start without them.
_CONTAINER_FIELDS = ("name", "image", "resources", "ports", "restartPolicy")
_PLACEMENT_FIELDS = ("nodeSelector", "affinity", "topologySpreadConstraints", "schedulerName")

UNKNOWN_WEBHOOK = "unknown.sim.kube32.io"
UNKNOWN_WEBHOOK_CONFIGURATION: JsonObject = {
    "apiVersion": "admissionregistration.k8s.io/v1",
    "kind": "MutatingWebhookConfiguration",
    "metadata": {"name": UNKNOWN_WEBHOOK},
    "webhooks": [
        {
            "name": UNKNOWN_WEBHOOK,
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "clientConfig": {"url": "https://unknown.invalid"},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}],
        }
    ],
}
"""Matches every new pod, in place of the webhooks of a cluster whose configurations could not be read."""


class Sample(NamedTuple):
    """A running pod, and the spec of the template from which it was created."""

    pod: JsonObject
    template: JsonObject


def repeat_injection(sample: Sample, spec: JsonObject, *, is_pinned: bool) -> JsonObject:
    """Return a new pod's spec with the sample's additions to its size and placement.

    Where `spec` differs from the sample's template, the user or a built-in plugin has decided, and it is left alone.
    `is_pinned` means that the controller ties each pod to a node of its own, so that the sample's placement is useless.
    """
    observed = deepcopy(sample.pod)
    unmerge_label_keys(observed)
    running = observed["spec"]
    template = sample.template
    result = dict(spec)
    for field in _CONTAINER_LISTS:
        containers = _merge_containers(*(source.get(field) or () for source in (template, running, spec)))
        if containers:
            result[field] = containers
    if spec.get("runtimeClassName") != template.get("runtimeClassName"):
        # The user has changed the RuntimeClass. The sample's node selector and tolerations may have come from the old
        # class rather than from a webhook, so they are not repeated.
        return result
    # A webhook may have set the sample's RuntimeClass. Repeat it only if the new pod names none, because admission
    # has otherwise already added the overhead of that class.
    if "runtimeClassName" not in spec:
        result |= {field: running[field] for field in ("runtimeClassName", "overhead") if field in running}
    if "resources" in running and "resources" not in template and "resources" not in spec:
        result["resources"] = running["resources"]
    for field in () if is_pinned else _PLACEMENT_FIELDS:
        if spec.get(field) == template.get(field) and field in running:
            result[field] = running[field]
    tolerations = spec.get("tolerations") or []
    known = (*tolerations, *(template.get("tolerations") or ()))
    for toleration in running.get("tolerations") or ():
        # Skip the tolerations of node conditions, because the copy's own plugins and controllers add those.
        if toleration not in known and not toleration.get("key", "").startswith("node.kubernetes.io/"):
            result["tolerations"] = tolerations = [*tolerations, toleration]
    return result


def _merge_containers(
    template: Iterable[JsonObject], running: Iterable[JsonObject], new: Iterable[JsonObject]
) -> list[JsonObject]:
    declared = {container["name"]: container for container in template}
    merged = {container["name"]: container for container in new}
    for container in running:
        name = container["name"]
        if name in declared and name in merged:
            merged[name] = _merge_resources(declared[name], container, merged[name])
        elif name not in declared and name not in merged:
            merged[name] = {field: container[field] for field in _CONTAINER_FIELDS if field in container}
    return list(merged.values())


def _merge_resources(template: JsonObject, running: JsonObject, new: JsonObject) -> JsonObject:
    resources = deepcopy(new.get("resources") or {})
    for part in ("requests", "limits"):
        for name, amount in ((running.get("resources") or {}).get(part) or {}).items():
            if _get_request_and_limit(new, name) == _get_request_and_limit(template, name):
                resources.setdefault(part, {})[name] = amount
    return {**new, "resources": resources} if resources else new


def _get_request_and_limit(container: JsonObject, name: str) -> tuple[str | None, str | None]:
    resources = container.get("resources") or {}
    limit = (resources.get("limits") or {}).get(name)
    return (resources.get("requests") or {}).get(name, limit), limit
