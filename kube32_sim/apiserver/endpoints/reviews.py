"""Types that store nothing: a POST is answered from what the server knows (SubjectAccessReview and its like).

Binding is one of them: what is posted to `bindings` binds the pod of its name.
"""

from __future__ import annotations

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
    """The answer to a POST, with apiVersion and kind.  tokens: by which callers are known."""
    if request.resource_type.kind == "Binding":
        return await create_binding(registry, request, obj)
    answering = registry.virtual.get_post_handler(request.resource_type)
    if answering is not None:
        return await answering(request, obj)
    ensure_namespace_matches(request, obj.setdefault("metadata", {}))
    context = reviews.ReviewContext(user, registry.clock.timestamp(), registry.authorizer, tokens)
    return reviews.review(request.resource_type, obj, context)
