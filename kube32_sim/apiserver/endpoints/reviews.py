"""Handle POSTs of objects that are not themselves stored, such as SubjectAccessReview, TokenReview and Binding."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apiserver.registry import reviews
from kube32_sim.apiserver.registry.binding import create_binding
from kube32_sim.apiserver.registry.identity import ensure_namespace_matches
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.tokens import BearerTokenAuthenticator


async def handle_review(
    registry: Registry, request: WriteRequest, obj: JsonObject, user: User, tokens: BearerTokenAuthenticator
) -> JsonObject:
    """Process a posted object and return the response object, with apiVersion and kind."""
    if request.resource_type.kind == "Binding":
        return await create_binding(registry, request, obj)
    handler = registry.virtual.get_post_handler(request.resource_type)
    if handler is not None:
        return await handler(request, obj)
    ensure_namespace_matches(request, obj.setdefault("metadata", {}))
    context = reviews.ReviewContext(user, registry.clock.now_rfc3339(), registry.authorizer, tokens)
    return reviews.review(request.resource_type, obj, context)
