"""Apply the core/v1 defaults to pods and pod templates. Defaulting is in place and idempotent."""

import re

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PROJECTED_VOLUME_TYPES
from kube32_sim.apis.core.pod.validation.resources import aggregate_resources, is_huge_page, is_pod_level_resource

_IMAGE_REFERENCE_RE = re.compile(
    r"(?![^/:@]{248})"  # A repository has at most 255 characters, including the implied "library/".
    r"[A-Za-z0-9][A-Za-z0-9.:/_-]*?"
    r"(?::(?P<tag>[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}))?"
    r"(?P<digest>@[A-Za-z0-9_+.-]+:[0-9a-fA-F]{32,})?"
).fullmatch
_DEFAULT_FILE_MODE = 0o644
_DISABLED_PROJECTIONS = ("clusterTrustBundle", "podCertificate")
"""Projected volume sources that are dropped because their feature gates are off in Kubernetes 1.36.

The gates are ClusterTrustBundleProjection and PodCertificateRequest.
"""


def set_pod_defaults(pod: JsonObject, explicit_requests: tuple[str, ...] = ()) -> None:
    """Apply the pod spec defaults in place, along with the defaults that apply to Pods but not to templates.

    A container's missing requests default to its limits. For resources whose names start with a prefix in
    `explicit_requests`, this happens only if the container has no requests at all.
    """
    spec = pod.setdefault("spec", {})
    set_pod_spec_defaults(spec)
    if spec["terminationGracePeriodSeconds"] < 0:
        spec["terminationGracePeriodSeconds"] = 1
    spec.setdefault("enableServiceLinks", True)
    containers = spec.get("containers") or ()
    for container in (*containers, *spec["initContainers"]) if "initContainers" in spec else containers:
        resources = container["resources"]
        if limits := resources.get("limits"):
            requests = resources.setdefault("requests", {})
            skipped = explicit_requests if requests else ()
            for name, quantity in limits.items():
                if not name.startswith(skipped):
                    requests.setdefault(name, quantity)
    if spec.get("hostNetwork"):
        _set_default_host_ports(spec)
    if spec.get("resources"):
        _set_pod_resource_defaults(spec)


def _set_default_host_ports(spec: JsonObject) -> None:
    """Default `hostPort` to `containerPort` for a pod on the host network."""
    for field in ("containers", "initContainers"):
        for container in spec.get(field) or ():
            for port in container.get("ports") or ():
                if not port.get("hostPort"):
                    port["hostPort"] = port.get("containerPort", 0)


def _set_pod_resource_defaults(spec: JsonObject) -> None:
    """Fill in missing values in the pod-level `spec.resources`, if it has any requests or limits.

    Huge pages without a pod-level request or limit get the containers' total limit. If the pod then has limits, CPU and
    memory requests default to the container totals, and requests that are still missing default to the limits.
    """
    resources = spec["resources"]
    if not resources.get("limits") and not resources.get("requests"):
        return
    for name, amount in aggregate_resources(spec, "limits").items():
        if is_huge_page(name) and name not in (resources.get("requests") or {}):
            resources.setdefault("limits", {}).setdefault(name, amount.text)
    if not resources.get("limits"):
        return
    requests = resources.setdefault("requests", {})
    for name, amount in aggregate_resources(spec, "requests").items():
        if name in ("cpu", "memory"):
            requests.setdefault(name, amount.text)
    for name, quantity in resources["limits"].items():
        if is_pod_level_resource(name):
            requests.setdefault(name, quantity)
    if not requests:
        del resources["requests"]


def set_pod_template_defaults(template: JsonObject) -> None:
    """Apply the defaults of a PodTemplateSpec."""
    template.setdefault("metadata", {})
    set_pod_spec_defaults(template.setdefault("spec", {}))


def set_pod_spec_defaults(spec: JsonObject) -> None:
    """Apply the defaults that pods and pod templates share."""
    spec.setdefault("restartPolicy", "Always")
    spec.setdefault("terminationGracePeriodSeconds", 30)
    spec.setdefault("dnsPolicy", "ClusterFirst")
    spec.setdefault("securityContext", {})
    spec.setdefault("schedulerName", "default-scheduler")
    for container in spec.get("containers") or ():
        set_container_defaults(container)
    if "initContainers" in spec:
        for container in spec["initContainers"] or ():
            set_container_defaults(container)
    if "ephemeralContainers" in spec:
        for container in spec["ephemeralContainers"] or ():
            set_container_defaults(container)
    for volume in spec.get("volumes") or ():
        set_volume_defaults(volume)
    spec.pop("schedulingGroup", None)  # The GenericWorkload feature gate is off.
    if "serviceAccount" in spec or "serviceAccountName" in spec:
        _sync_service_account_name(spec)


def _sync_service_account_name(spec: JsonObject) -> None:
    """Sync `serviceAccountName`, which takes precedence, with its deprecated alias `serviceAccount`."""
    name = spec.get("serviceAccountName") or spec.get("serviceAccount")
    if name:
        spec["serviceAccountName"] = spec["serviceAccount"] = name


def _drop_stop_signal(container: JsonObject) -> None:
    """Drop `stopSignal`, because the ContainerStopSignals feature gate is off in Kubernetes 1.36."""
    lifecycle = {key: value for key, value in container.pop("lifecycle").items() if key != "stopSignal"}
    if lifecycle:
        container["lifecycle"] = lifecycle


def set_container_defaults(container: JsonObject) -> None:
    if "imagePullPolicy" not in container:
        container["imagePullPolicy"] = get_default_pull_policy(container.get("image", ""))
    container.setdefault("resources", {})
    container.setdefault("terminationMessagePath", "/dev/termination-log")
    container.setdefault("terminationMessagePolicy", "File")
    for port in container.get("ports") or ():
        port.setdefault("protocol", "TCP")
    for variable in container.get("env") or ():
        if reference := (variable.get("valueFrom") or {}).get("fieldRef"):
            reference.setdefault("apiVersion", "v1")
        if reference := (variable.get("valueFrom") or {}).get("fileKeyRef"):
            reference.setdefault("optional", False)
    for kind in ("livenessProbe", "readinessProbe", "startupProbe"):
        if kind in container:
            _set_probe_defaults(container[kind])
    if container.get("lifecycle") and "stopSignal" in container["lifecycle"]:
        _drop_stop_signal(container)
    for handler in (container.get("lifecycle") or {}).values():
        if isinstance(handler, dict) and "httpGet" in handler:
            _set_http_get_defaults(handler["httpGet"])


def get_default_pull_policy(image: str) -> str:
    """Return the default `imagePullPolicy` for an image reference.

    The policy is `Always` if the reference is valid and is either tagged `latest` or has neither a tag nor a digest.
    Otherwise it is `IfNotPresent`.
    """
    match = _IMAGE_REFERENCE_RE(image)
    if match is None or (image != image.lower() and _has_uppercase_repository(image)):
        return "IfNotPresent"
    tag = match["tag"]
    if tag is None:
        tag = "" if match["digest"] else "latest"
    return "Always" if tag == "latest" else "IfNotPresent"


def _has_uppercase_repository(image: str) -> bool:
    """Return whether the repository part of an image reference contains uppercase letters, which is invalid."""
    name = image.partition("@")[0]
    head, slash, path = name.partition("/")
    path = path if slash else head
    return any(letter.isupper() for letter in path.partition(":")[0])


def _set_probe_defaults(probe: JsonObject) -> None:
    for field, value in (
        ("timeoutSeconds", 1),
        ("periodSeconds", 10),
        ("successThreshold", 1),
        ("failureThreshold", 3),
    ):
        if not probe.get(field):
            probe[field] = value
    if "httpGet" in probe:
        _set_http_get_defaults(probe["httpGet"])
    if "grpc" in probe:
        probe["grpc"].setdefault("service", "")


def _set_http_get_defaults(action: JsonObject) -> None:
    if not action.get("path"):
        action["path"] = "/"
    if not action.get("scheme"):
        action["scheme"] = "HTTP"


def set_volume_defaults(volume: JsonObject) -> None:
    """Apply the defaults of a volume source. A volume without a source becomes an `emptyDir`."""
    if not (volume.keys() - {"name"}):
        volume["emptyDir"] = {}
        return
    for field in PROJECTED_VOLUME_TYPES:
        if field in volume:
            volume[field].setdefault("defaultMode", _DEFAULT_FILE_MODE)
    if "downwardAPI" in volume:
        _set_downward_api_defaults(volume["downwardAPI"])
    for source in (volume.get("projected") or {}).get("sources") or ():
        if "serviceAccountToken" in source:
            source["serviceAccountToken"].setdefault("expirationSeconds", 3600)
        if "downwardAPI" in source:
            _set_downward_api_defaults(source["downwardAPI"])
        for kind in _DISABLED_PROJECTIONS:
            source.pop(kind, None)
    if "hostPath" in volume:
        volume["hostPath"].setdefault("type", "")
    if "image" in volume and not volume["image"].get("pullPolicy"):
        volume["image"]["pullPolicy"] = get_default_pull_policy(volume["image"].get("reference", ""))
    if "ephemeral" in volume:
        template = volume["ephemeral"].get("volumeClaimTemplate") or {}
        claim = template.setdefault("spec", {})
        claim.setdefault("volumeMode", "Filesystem")
        (claim.get("resources") or {}).pop("claims", None)
    _set_network_disk_defaults(volume)


def _set_downward_api_defaults(source: JsonObject) -> None:
    for item in source.get("items") or ():
        if reference := item.get("fieldRef"):
            reference.setdefault("apiVersion", "v1")


def _set_network_disk_defaults(volume: JsonObject) -> None:
    if "iscsi" in volume:
        volume["iscsi"].setdefault("iscsiInterface", "default")
    if "rbd" in volume:
        for field, value in (("pool", "rbd"), ("user", "admin"), ("keyring", "/etc/ceph/keyring")):
            volume["rbd"].setdefault(field, value)
    if "azureDisk" in volume:
        defaults = {"cachingMode": "ReadWrite", "kind": "Shared", "fsType": "ext4", "readOnly": False}
        for field, setting in defaults.items():
            volume["azureDisk"].setdefault(field, setting)
    if "scaleIO" in volume:
        volume["scaleIO"].setdefault("storageMode", "ThinProvisioned")
        volume["scaleIO"].setdefault("fsType", "xfs")
