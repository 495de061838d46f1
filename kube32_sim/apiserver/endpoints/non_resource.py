"""Serve the non-resource endpoints: discovery, OpenAPI, version, health and metrics."""

from collections.abc import Callable, Hashable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING

import orjson

from kube32_sim.apimachinery.group_resources import CRDS
from kube32_sim.apimachinery.paths import Query, RequestInfo
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apimachinery.serializer.negotiation import TEXT_CONTENT_TYPE
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.service_account_tokens import CONFIGURATION_PATH, JWKS_PATH
from kube32_sim.apiserver.endpoints import discovery
from kube32_sim.apiserver.endpoints.responses import NonResourceResponse
from kube32_sim.storage.interface import Store

if TYPE_CHECKING:
    from kube32_sim.apiserver.endpoints.openapi.documents import CRDSource
    from kube32_sim.apiserver.endpoints.openapi.handler import OpenAPIHandler


STARTUP_CHECK = "poststarthook/start-cluster"  # passes once controllers and kubelets have started
CRASH_CHECK = "background-tasks"  # not an upstream check, so it is listed only when it fails
_LIVENESS_CHECKS = ("ping", "log", "etcd")
_CHECKS: Mapping[str, tuple[str, ...]] = {
    "healthz": (*_LIVENESS_CHECKS, STARTUP_CHECK),
    "livez": _LIVENESS_CHECKS,
    "readyz": (*_LIVENESS_CHECKS, "etcd-readiness", "informer-sync", STARTUP_CHECK, "shutdown"),
}
"""The checks of each health endpoint, in upstream's order. The informer check always passes."""
_STORE_CHECKS = ("etcd", "etcd-readiness")  # upstream's names, used for every storage backend
_NON_RESOURCE_PATHS = (
    CONFIGURATION_PATH, "/metrics", "/openapi/v2", "/openapi/v3", "/openapi/v3/", JWKS_PATH, "/version",
    *(f"/{prefix}{check and '/'}{check}" for prefix, checks in _CHECKS.items() for check in ("", *checks)),
)  # fmt: skip
PROMETHEUS_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


def get_crd_loaders(store: Store) -> dict[Hashable, Callable[[], JsonObject]]:
    """Implement `CRDSource` for a store."""
    return {(stored.uid, stored.revision): stored.copy for stored in store.list(CRDS)}


def _report_no_error() -> str:
    return ""


class NonResourceHandler:
    """Handler for non-resource endpoints.

    Args:
        metrics: Returns the metrics in Prometheus text format.
        ready: Returns whether startup has finished.
        definitions: Source of the CRDs to publish in OpenAPI.
        computed: Group-resources that discovery lists as read-only.
        health_error: Returns the store's error, or an empty string if it is healthy.
        liveness_error: Replaces `health_error` for `/livez`, which must ignore problems such as a full disk.
        has_crashed: Returns whether a background task has crashed.
        kube32_release: The release of kube32 that `/version` names, if any.
    """

    def __init__(
        self,
        table: ResourceTable,
        metrics: Callable[[], str],
        ready: Callable[[], bool],
        definitions: CRDSource | None = None,
        computed: discovery.GroupResources = (),
        health_error: Callable[[], str] = _report_no_error,
        *,
        liveness_error: Callable[[], str] = _report_no_error,
        has_crashed: Callable[[], bool] | None = None,
        kube32_release: str | None = None,
    ) -> None:
        self.discovery = discovery.DiscoveryHandler(table, read_only=computed)
        self._table = table
        self._definitions = definitions
        self._metrics = metrics
        self._ready = ready
        self._health_error = health_error
        self._liveness_error = liveness_error
        self._has_crashed = has_crashed
        self._kube32_release = kube32_release

    def handle(self, info: RequestInfo, query: Query, accept: str, if_none_match: str) -> NonResourceResponse | None:
        """Return the response to a GET, or None if the path is unknown."""
        if info.kind == "discovery":
            return self._handle_discovery(info, accept, if_none_match)
        if info.kind == "openapi":
            return self._openapi_handler.handle(info, query, accept, if_none_match)
        if info.kind == "version":
            negotiation.check_route_accept(accept, negotiation.JSON)
            version = discovery.build_version_info(self._kube32_release)
            return NonResourceResponse(orjson.dumps(version, option=orjson.OPT_INDENT_2))
        if info.kind == "index":
            return NonResourceResponse(
                orjson.dumps(discovery.build_root_paths(self._table, _NON_RESOURCE_PATHS), option=orjson.OPT_INDENT_2)
            )
        if info.kind == "metrics":
            return NonResourceResponse(self._metrics().encode(), PROMETHEUS_CONTENT_TYPE)
        if info.kind == "health":
            return self._handle_health(info.prefix, info.rest, query)
        return None

    @cached_property
    def _openapi_handler(self) -> OpenAPIHandler:
        from kube32_sim.apiserver.endpoints.openapi.handler import OpenAPIHandler

        return OpenAPIHandler(self._table, self._definitions)

    def _handle_health(self, prefix: str, check: str, query: Query) -> NonResourceResponse | None:
        """Run the checks of a health endpoint and return the response, or None if `check` is unknown.

        If `check` is empty, the response covers all checks, and lists their results on failure or if `verbose` is set.
        """
        checks = {name: self._run_check(prefix, name) for name in _CHECKS[prefix]}
        if prefix != "livez" and self._has_crashed is not None and self._has_crashed():
            checks[CRASH_CHECK] = False
        if check:
            return _build_health_response(checks[check], b"ok", b"not ready\n") if check in checks else None
        excluded = query.get("exclude", ())
        ok = all(passed or name in excluded for name, passed in checks.items())
        report = "".join(f"{_format_check(name, passed, name in excluded)}\n" for name, passed in checks.items())
        report += f"{prefix} check {'passed' if ok else 'failed'}\n"
        return _build_health_response(ok, report.encode() if "verbose" in query else b"ok", report.encode())

    def _run_check(self, prefix: str, check: str) -> bool:
        if check in _STORE_CHECKS:
            return not (self._liveness_error() if prefix == "livez" else self._health_error())
        return check != STARTUP_CHECK or self._ready()

    def _handle_discovery(self, info: RequestInfo, accept: str, if_none_match: str) -> NonResourceResponse:
        is_root = not info.version and not info.group
        accepted = negotiation.negotiate_discovery(accept, aggregated=is_root, routed=has_route(info))
        document = self.discovery.handle(info, accepted)
        headers = {"ETag": document.etag, "Vary": "Accept"}
        if document.etag in if_none_match:
            return NonResourceResponse(b"", accepted.content_type, 304, headers)
        return NonResourceResponse(document.body, accepted.content_type, 200, headers)


def has_route(info: RequestInfo) -> bool:
    """Return whether upstream checks the method and Accept header for this path before handling it.

    It does not for `/apis`, `/apis/GROUP`, health, metrics and OpenAPI.
    """
    return info.kind == "version" or (info.kind == "discovery" and (info.prefix == "api" or bool(info.version)))


def _format_check(name: str, passed: bool, excluded: bool) -> str:
    if excluded:
        return f"[+]{name} excluded: ok"
    return f"[+]{name} ok" if passed else f"[-]{name} failed: reason withheld"


def _build_health_response(ok: bool, passed: bytes, failed: bytes) -> NonResourceResponse:
    return NonResourceResponse(passed, TEXT_CONTENT_TYPE) if ok else NonResourceResponse(failed, TEXT_CONTENT_TYPE, 503)
