"""Serve the OpenID discovery document and the public key for verifying ServiceAccount tokens."""

import orjson
from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apis.core.service_account_tokens import (
    CONFIGURATION_PATH,
    JWKS_PATH,
    SigningKey,
    build_jwks,
    build_openid_configuration,
)
from kube32_sim.apiserver.endpoints.responses import build_response

CACHE_HEADERS = {"Cache-Control": "public, max-age=3600"}


def serve_document(path: str, method: str, address: str, key: SigningKey) -> web.Response | None:
    """Serve the discovery document or JWKS, or return None for other paths. `address` is the server's `host:port`."""
    if path not in (CONFIGURATION_PATH, JWKS_PATH):
        return None
    if method != "GET":
        raise errors.method_not_allowed()
    if path == JWKS_PATH:
        return build_response(orjson.dumps(build_jwks(key)), 200, "application/jwk-set+json", (), CACHE_HEADERS)
    configuration = build_openid_configuration(address, key)
    return build_response(orjson.dumps(configuration), 200, "application/json", (), CACHE_HEADERS)
