"""Define the resources that each version of kube32 serves, and the requests that it accepts for them."""

from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, NamedTuple

from aiohttp import hdrs, web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import (
    AUTOSCALERS,
    BUDGETS,
    CHECKPOINTS,
    CLAIMS,
    CONFIG_MAPS,
    CONTROLLER_REVISIONS,
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    DEVICES,
    ENDPOINT_SLICES,
    ENDPOINTS,
    EVENTS,
    FIRMWARE_ROLLOUTS,
    INGRESSES,
    JOBS,
    LEASES,
    LIMIT_RANGES,
    NAMESPACES,
    NETWORK_POLICIES,
    NODES,
    PODS,
    QUOTAS,
    REPLICA_SETS,
    ROLES,
    SECRETS,
    SERVICE_ACCOUNTS,
    SERVICES,
    STATEFUL_SETS,
)
from kube32_sim.apimachinery.meta import drop_null_fields, get_nested
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis import sim
from kube32_sim.features.strict.refusals import ROLE_BINDINGS
from kube32_sim.features.strict.refused_bodies import check_values
from kube32_sim.features.strict.surface import BODY_VERBS, BodyForm, OlderFirmwareError
from kube32_sim.options import Firmware
from kube32_sim.options.firmware import RELEASE_0_2
from kube32_sim.options.releases import is_newer

_READ_ONLY = ("get", "list")
_NEEDS = "kube32.io/needs"  # the hardware that a running module has asked for


class ServedResource(NamedTuple):
    """The verbs, subresources, encodings and persistence that kube32 supports for a resource.

    Attributes:
        protobuf: Request bodies can be in protobuf.
        persisted: Objects are written to flash, where the size limits apply.
        can_be_applied: Server-side apply works, if the firmware has that at all.
        has_read_only_status: Only a controller writes the `status` subresource.
        version: The only API version, if Kubernetes has several.
        owners: The kinds whose controllers delete their objects of this resource.
    """

    subresources: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ("create", "delete", "get", "list", "patch", "update", "watch")
    protobuf: bool = False
    persisted: bool = True
    can_be_applied: bool = True
    has_read_only_status: bool = False
    version: str | None = None
    owners: tuple[str, ...] = ()


_REVIEW = ServedResource(verbs=("create",), protobuf=True, persisted=False)
_RECONCILED = ServedResource(("status",), protobuf=True, has_read_only_status=True)
_SCALABLE = _RECONCILED._replace(subresources=("scale", "status"))

_FIRST_RESOURCES: Mapping[GroupResource, ServedResource] = {
    CONFIG_MAPS: ServedResource(protobuf=True),
    ENDPOINTS: ServedResource(verbs=_READ_ONLY, persisted=False),
    EVENTS: ServedResource(persisted=False, can_be_applied=False),
    NAMESPACES: ServedResource(protobuf=True),
    NODES: ServedResource(("proxy", "status"), can_be_applied=False),
    PODS: ServedResource(("eviction", "log", "status"), owners=("DaemonSet", "Deployment", "Device", "Job")),
    SECRETS: ServedResource(protobuf=True),
    SERVICES: ServedResource(protobuf=True, owners=("Device",)),
    DAEMONSETS: ServedResource(),
    DEPLOYMENTS: ServedResource(("scale", "status"), protobuf=True),
    ("authorization.k8s.io", "selfsubjectaccessreviews"): _REVIEW,
    ("authorization.k8s.io", "selfsubjectrulesreviews"): _REVIEW,
    JOBS: ServedResource(protobuf=True),
    LEASES: ServedResource(persisted=False, can_be_applied=False),
    ENDPOINT_SLICES: ServedResource(verbs=_READ_ONLY, persisted=False),
    ("events.k8s.io", "events"): ServedResource(persisted=False, can_be_applied=False),
    CHECKPOINTS: ServedResource(("data", "status")),
    DEVICES: ServedResource(("activate", "status")),
    ("kube32.io", "firmware"): ServedResource(verbs=("deletecollection", "get", "list", "update"), persisted=False),
    FIRMWARE_ROLLOUTS: ServedResource(),
    ("kube32.io", "images"): ServedResource(verbs=("get",), persisted=False),
    ("metrics.k8s.io", "nodes"): ServedResource(verbs=("create", *_READ_ONLY), persisted=False),
    ("metrics.k8s.io", "pods"): ServedResource(verbs=_READ_ONLY, persisted=False),
    INGRESSES: ServedResource(),
    NETWORK_POLICIES: ServedResource(),
}
_WORKLOAD_RESOURCES: Mapping[GroupResource, ServedResource] = {
    PODS: _FIRST_RESOURCES[PODS]._replace(owners=(*_FIRST_RESOURCES[PODS].owners, "ReplicaSet", "StatefulSet")),
    CONTROLLER_REVISIONS: ServedResource(verbs=(*_READ_ONLY, "watch"), owners=("DaemonSet", "StatefulSet")),
    DAEMONSETS: _RECONCILED,
    REPLICA_SETS: _SCALABLE._replace(owners=("Deployment",)),
    STATEFUL_SETS: _SCALABLE,
    AUTOSCALERS: _RECONCILED._replace(version="v2"),
    CRON_JOBS: _RECONCILED,
    JOBS: _RECONCILED._replace(owners=("CronJob",)),
}
_RBAC_RESOURCES: Mapping[GroupResource, ServedResource] = {
    SERVICE_ACCOUNTS: ServedResource(("token",), protobuf=True),
    ("authentication.k8s.io", "selfsubjectreviews"): _REVIEW,
    ROLES: ServedResource(protobuf=True),
    ROLE_BINDINGS: ServedResource(protobuf=True),
}


def _list_resources(firmware: Firmware) -> dict[GroupResource, ServedResource]:
    api = firmware.api
    resources = dict(_FIRST_RESOURCES)
    if firmware.traits.has_upstream_workloads:
        resources |= _WORKLOAD_RESOURCES
    if api.checks_evictions:
        resources[BUDGETS] = _RECONCILED
    if api.has_quotas:
        resources |= {QUOTAS: _RECONCILED, LIMIT_RANGES: ServedResource(protobuf=True)}
    if firmware.scheduling.binds_local_claims:
        resources[CLAIMS] = _RECONCILED
    if api.has_rbac:
        resources |= _RBAC_RESOURCES
    if api.has_namespace_lifecycle:
        resources[NAMESPACES] = resources[NAMESPACES]._replace(subresources=("finalize",))
    if api.decodes_pod_protobuf:
        resources[PODS] = resources[PODS]._replace(protobuf=True)
    return resources


class ServedApi:
    """The resources of one firmware. Each `check_` method returns kube32's error, or None if it accepts the request.

    Attributes:
        persisted: The resources that are written to flash.
    """

    def __init__(self, firmware: Firmware) -> None:
        self._firmware = firmware
        self._api = firmware.api
        self.resources: Mapping[GroupResource, ServedResource] = _list_resources(firmware)
        self.persisted = frozenset(resource for resource, served in self.resources.items() if served.persisted)

    def find(self, group: str, version: str, plural: str) -> ServedResource | None:
        """Return what kube32 supports for a resource in an API version, or None if it does not serve that."""
        served = self.resources.get((group, plural))
        return served if served is not None and served.version in (None, version) else None

    def is_deleted_with_owner(self, dependent: GroupResource, owner_kind: str) -> bool:
        """Return whether an object is deleted with its owner.

        kube32 has no garbage collector: each controller deletes the objects that it manages. Objects of the resources
        that kube32 does not serve are the simulator's own, and are always collected.
        """
        return dependent not in self.resources or owner_kind in self.resources[dependent].owners

    def check_resource(self, info: RequestInfo) -> ApiError | None:
        """Check the path and verb of a resource request."""
        error = self._check_path(info)
        return error and self._compare_with_0_2(error, lambda later: later._check_path(info))

    def _compare_with_0_2(self, error: ApiError, check: Callable[[ServedApi], ApiError | None]) -> ApiError:
        """Return an error that names kube32 0.2 if that passes the `check` which this firmware has failed."""
        is_accepted = is_newer(RELEASE_0_2, self._firmware) and check(get_served_api(RELEASE_0_2)) is None
        return OlderFirmwareError(error) if is_accepted else error

    def _check_path(self, info: RequestInfo) -> ApiError | None:
        served = self.find(info.group, info.version, info.plural)
        if served is None:
            name = errors.qualify_resource(info.group, info.plural)
            version = f" in version {info.version}" if (info.group, info.plural) in self.resources else ""
            return ApiError(404, "NotFound", f"kube32 does not serve {name}{version}")
        if info.subresource and info.subresource not in served.subresources:
            return ApiError(404, "NotFound", f"kube32 does not serve {info.plural}/{info.subresource}")
        if info.legacy_watch:
            return ApiError(404, "NotFound", "kube32 does not serve /watch/ paths; use ?watch=true")
        if not info.subresource and info.verb not in served.verbs:
            return ApiError(405, "MethodNotAllowed", f"kube32 does not support {info.verb} on {info.plural}")
        if info.subresource == "status" and served.has_read_only_status and info.verb != "get":
            return ApiError(405, "MethodNotAllowed", f"kube32 does not support {info.verb} on {info.plural}/status")
        return None

    def check_route(self, request: web.BaseRequest, info: RequestInfo) -> ApiError | None:
        """Check the path, verb and media type of a resource request."""
        if error := self.check_resource(info):
            return error
        if info.verb not in BODY_VERBS:
            return None
        content_type = request.headers.get(hdrs.CONTENT_TYPE, "").lower()
        error = self._check_media_type(content_type, info)
        return error and self._compare_with_0_2(error, lambda later: later._check_media_type(content_type, info))

    def _check_media_type(self, content_type: str, info: RequestInfo) -> ApiError | None:
        if "apply-patch" in content_type:
            return self._check_apply(info)
        if "protobuf" in content_type and not self._accepts_protobuf(info):
            return errors.unsupported_media_type(f"kube32 accepts {info.plural} only in JSON, not in protobuf")
        return None

    def _check_apply(self, info: RequestInfo) -> ApiError | None:
        if info.subresource or not self.resources[info.group, info.plural].can_be_applied:
            target = f"{info.plural}/{info.subresource}".removesuffix("/")
            return errors.unsupported_media_type(f"kube32 does not support server-side apply of {target}")
        if not self._api.has_server_side_apply:
            return errors.unsupported_media_type("kube32 does not support server-side apply")
        return None

    def _accepts_protobuf(self, info: RequestInfo) -> bool:
        if info.subresource == "scale":
            return self._api.decodes_pod_protobuf
        return self.resources[info.group, info.plural].protobuf

    def check_body(self, info: RequestInfo, body: Any, form: BodyForm) -> ApiError | None:
        """Check a parsed request body, which is None if it is neither JSON nor protobuf."""
        if body is None:
            return errors.bad_request("kube32 requires the request body to be valid JSON")
        is_status_patch = (info.verb, info.plural, info.subresource) == ("patch", "pods", "status")
        if is_status_patch and self._api.guards_kubelet_requests and not _patches_only_status(body):
            return ApiError(422, "Invalid", "kube32 allows no labels, annotations or spec in a patch of a pod's status")
        reads_values = self._api.refuses_unsupported_fields and not info.subresource
        if reads_values and (error := check_values((info.group, info.plural), body, form)):
            return error
        if info.verb != "create":
            return None
        if info.plural != "events" and not get_nested(body, "metadata.name"):
            return errors.bad_request("kube32 requires metadata.name and does not support generateName")
        if info.plural == "pods" and not isinstance(get_nested(body, "spec.containers"), list):
            return errors.bad_request("kube32 requires spec.containers to be an array")
        return None

    def check_write(
        self, verb: str, resource_type: ResourceType, body: JsonObject, subresource: str = "", *, form: BodyForm
    ) -> ApiError | None:
        """Check a write that does not arrive over HTTP. The registry checks the sizes and the fields."""
        if resource_type.group == sim.GROUP:
            return None
        info = RequestInfo(
            "resource",
            verb,
            path="",
            group=resource_type.group,
            version=resource_type.version,
            plural=resource_type.plural,
            subresource=subresource,
        )
        return self.check_resource(info) or (self.check_body(info, body, form) if resource_type.is_stored else None)

    def check_manifest(self, verb: str, resource_type: ResourceType, manifest: JsonObject) -> ApiError | None:
        """Check the `create` or `patch` that `kubectl apply` would send for a manifest. It sends no nulls to store."""
        if verb == "patch":
            return self.check_write(verb, resource_type, manifest, form="strategic")
        error = self.check_write(verb, resource_type, manifest, form="create")
        return error and self.check_write(verb, resource_type, drop_null_fields(manifest), form="create")


def _patches_only_status(patch: Any) -> bool:
    """Return whether a merge patch or JSON Patch of a pod has only its status, its identity and `_NEEDS`."""
    if isinstance(patch, list):
        paths = [str(get_nested(step, "path")) for step in patch if get_nested(step, "op") != "test"]
        needs_path = "/metadata/annotations/" + _NEEDS.replace("/", "~1")
        return all(path in ("/status", needs_path) or path.startswith("/status/") for path in paths)
    return (
        _has_only_keys(patch, "apiVersion", "kind", "metadata", "status")
        and _has_only_keys(get_nested(patch, "metadata"), "annotations", "name", "namespace", "resourceVersion", "uid")
        and _has_only_keys(get_nested(patch, "metadata.annotations"), _NEEDS)
    )


def _has_only_keys(value: Any, *keys: str) -> bool:
    return value is None or (isinstance(value, dict) and value.keys() <= set(keys))


@cache
def get_served_api(firmware: Firmware) -> ServedApi:
    return ServedApi(firmware)
