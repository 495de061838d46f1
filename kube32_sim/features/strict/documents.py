"""Serve kube32's version, discovery and OpenAPI documents."""

from collections.abc import Iterator
from dataclasses import replace

import orjson

from kube32_sim.apimachinery import errors, paths
from kube32_sim.apimachinery.paths import Query, RequestInfo
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import sim
from kube32_sim.apiserver.endpoints.discovery import build_version_info
from kube32_sim.apiserver.endpoints.non_resource import NonResourceHandler
from kube32_sim.apiserver.endpoints.responses import NonResourceResponse
from kube32_sim.features.strict.served import ServedApi, get_served_api
from kube32_sim.options import Firmware
from kube32_sim.version import KUBE32_VERSION


class Kube32DocumentHandler(NonResourceHandler):
    """Handler for version, discovery and OpenAPI requests. It advertises only kube32's API and `sim.kube32.io`."""

    def __init__(self, table: ResourceTable, firmware: Firmware) -> None:
        # `handle` leaves metrics and health checks to the server's main handler, so these callbacks are never called.
        served_types = ResourceTable(_iter_served_types(table, get_served_api(firmware)))
        super().__init__(served_types, metrics=lambda: "", ready=lambda: False)
        self._firmware = firmware

    def handle(self, info: RequestInfo, query: Query, accept: str, if_none_match: str) -> NonResourceResponse | None:
        if info.kind == "discovery" or (info.kind == "openapi" and info.rest == f"v3/apis/{sim.API_VERSION}"):
            return super().handle(info, query, accept, if_none_match)
        if info.kind == "version":
            return NonResourceResponse(orjson.dumps(_build_version(self._firmware)))
        if info.kind == "openapi":
            return NonResourceResponse(orjson.dumps(self._build_openapi(info.rest)))
        return None

    def _build_openapi(self, path: str) -> JsonObject:
        documents: dict[str, list[ResourceType]] = {}
        for entry in self._table:
            documents.setdefault(f"v3/{'apis' if entry.group else 'api'}/{entry.api_version}", []).append(entry)
        if path == "v3":
            return {
                "paths": {name.removeprefix("v3/"): {"serverRelativeURL": f"/openapi/{name}"} for name in documents}
            }
        if path not in documents:
            raise errors.path_not_found()
        operations = {
            paths.build_path(entry, "{namespace}" if entry.namespaced else "", "{name}"): {
                "patch": _build_patch_operation(entry)
            }
            for entry in documents[path]
            if "patch" in entry.verbs
        }
        info = {"title": "Kubernetes", "version": KUBE32_VERSION}
        return {"openapi": "3.0.0", "info": info, "paths": operations, "components": {"schemas": {}}}


def _iter_served_types(table: ResourceTable, api: ServedApi) -> Iterator[ResourceType]:
    for entry in table:
        if entry.group == sim.GROUP:
            yield entry
        elif served := api.find(entry.group, entry.version, entry.plural):
            verbs = tuple(verb for verb in entry.verbs if verb in served.verbs)
            subresources = tuple(sub for sub in entry.subresources if sub.name in served.subresources)
            yield replace(entry, verbs=verbs, subresources=subresources)


def _build_version(firmware: Firmware) -> JsonObject:
    usual = build_version_info(firmware.release)
    info = {name: value for name, value in usual.items() if not name.endswith(("Major", "Minor"))}
    minor = KUBE32_VERSION.split(".")[1]
    return info | {"minor": minor, "gitVersion": KUBE32_VERSION, "goVersion": "", "platform": "freertos/xtensa"}


def _build_patch_operation(entry: ResourceType) -> JsonObject:
    """Build the OpenAPI PATCH operation from which kubectl detects server-side field validation."""
    return {
        "x-kubernetes-group-version-kind": {"group": entry.group, "version": entry.version, "kind": entry.kind},
        "parameters": [{"name": "fieldValidation", "in": "query", "schema": {"type": "string"}}],
        "responses": {"200": {"description": "OK"}},
    }
