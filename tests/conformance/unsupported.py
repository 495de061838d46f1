"""List the unsupported requests for docs/reference/differences.md.

`test_compatibility.py` sends each one to a namespace with a running pod and a Service, both named `it`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

NAMESPACED = "/api/v1/namespaces/{namespace}"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"
NOTHING_RUNS = "{what} is not supported: {kind} it is simulated and has no network"


@dataclass(frozen=True)
class UnsupportedRequest:
    """An unsupported request, with the expected status code and message prefix."""

    description: str
    method: str
    path: str
    status: int
    message: str
    body: Any = None
    headers: Mapping[str, str] = field(default_factory=dict)


def _pod_subresource(subresource: str, description: str) -> UnsupportedRequest:
    message = NOTHING_RUNS.format(what=subresource, kind="pod")
    return UnsupportedRequest(description, "POST", f"{NAMESPACED}/pods/it/{subresource}", 501, message)


UNSUPPORTED_REQUESTS = (
    _pod_subresource("proxy", "Proxying to a pod"),
    UnsupportedRequest(
        "Proxying to a Service",
        "GET",
        f"{NAMESPACED}/services/it/proxy/",
        501,
        NOTHING_RUNS.format(what="proxy", kind="service"),
    ),
    UnsupportedRequest(
        "Proxying to a node",
        "GET",
        "/api/v1/nodes/{node}/proxy/stats",
        501,
        "proxy is not supported: node {node} is simulated and has no network",
    ),
    UnsupportedRequest(
        "Writing Endpoints in the default profile",
        "POST",
        f"{NAMESPACED}/endpoints",
        405,
        'create is not supported on resources of kind "endpoints": they are computed from Services and Pods',
        {"metadata": {"name": "mine"}},
    ),
    UnsupportedRequest(
        "Writing EndpointSlices in the default profile",
        "POST",
        SLICES,
        405,
        'create is not supported on resources of kind "endpointslices.discovery.k8s.io"'
        ": they are computed from Services and Pods",
        {"metadata": {"name": "mine"}, "addressType": "IPv4", "endpoints": []},
    ),
    UnsupportedRequest(
        "Alpha and beta versions of built-in APIs",
        "GET",
        "/apis/policy/v1beta1/poddisruptionbudgets",
        404,
        "the server could not find the requested resource",
    ),
    UnsupportedRequest(
        "CBOR request bodies",
        "POST",
        f"{NAMESPACED}/configmaps",
        415,
        "the body of the request was in an unknown format",
        {"metadata": {"name": "mine"}},
        {"Content-Type": "application/cbor"},
    ),
    UnsupportedRequest(
        "Requests that accept only CBOR",
        "GET",
        f"{NAMESPACED}/configmaps",
        406,
        "406: Not Acceptable",
        None,
        {"Accept": "application/cbor"},
    ),
)
