"""Resolve each endpoint to its resource type and handler chain once, instead of on every request."""

from collections.abc import Callable
from dataclasses import dataclass

from kube32_sim.apimachinery import paths
from kube32_sim.apimachinery.paths import Endpoint, RequestInfo, RequestTarget
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apis.builtin import get_deprecation_warning
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc


@dataclass(frozen=True, slots=True)
class Route:
    """What all requests to one endpoint have in common.

    Attributes:
        handler: The verb's handler, wrapped in the filters and middleware that apply to it.
        warnings: The resource type's deprecation warning, if it has one.
        may_create: The verb is not `create`, but it creates the object if that is missing.
    """

    target: RequestTarget
    handler: HandlerFunc
    warnings: tuple[str, ...]
    may_create: bool


class Router:
    """A cache of routes, which is cleared when the resource table changes.

    Only served endpoints are cached, so clients cannot make it grow.
    """

    def __init__(self, table: ResourceTable, build_handler: Callable[[Endpoint, RequestTarget], HandlerFunc]) -> None:
        self._table = table
        self._build_handler = build_handler
        self._routes: dict[Endpoint, Route] = table.create_cache()

    def find(self, info: RequestInfo) -> Route | None:
        """Return the route of a resource request, or None if upstream would respond with a plain-text 404.

        Raises:
            ApiError: See `paths.resolve`.
        """
        route = self._routes.get(info.endpoint)
        if route is None and not paths.uses_plain_text_not_found(self._table, info):
            route = self._routes[info.endpoint] = self._build_route(info)
        return route

    def _build_route(self, info: RequestInfo) -> Route:
        target = paths.resolve(self._table, info)
        resource_type = target.resource_type
        deprecation = get_deprecation_warning(resource_type)
        return Route(
            target=target,
            handler=self._build_handler(info.endpoint, target),
            warnings=() if deprecation is None else (deprecation,),
            may_create=info.verb in ("update", "patch") and resource_type.is_stored and not info.subresource,
        )
