"""Add headers that stop browsers from executing, sniffing, framing or caching API responses.

The server deliberately sends no CORS headers, so pages from other origins cannot read responses.
"""

from __future__ import annotations

from multidict import CIMultiDict

DENY_ALL_CSP = "default-src 'none'; frame-ancestors 'none'"
_CSP_HEADER, _CACHE_CONTROL_HEADER = "Content-Security-Policy", "Cache-Control"
_NOSNIFF_HEADER = "X-Content-Type-Options"
NO_CACHE = "no-cache, private"


def add_security_headers(headers: CIMultiDict[str]) -> None:
    """Add the default security headers, and remove the Server header, which reveals library versions."""
    headers.pop("Server", None)
    headers[_NOSNIFF_HEADER] = "nosniff"
    if _CSP_HEADER not in headers:
        headers[_CSP_HEADER] = DENY_ALL_CSP
    if _CACHE_CONTROL_HEADER not in headers:
        headers[_CACHE_CONTROL_HEADER] = NO_CACHE
