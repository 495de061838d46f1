"""Add headers that stop browsers from executing, sniffing, framing or caching API responses.

The server deliberately sends no CORS headers, so pages from other origins cannot read responses.
"""

from aiohttp import hdrs
from multidict import CIMultiDict, istr

DENY_ALL_CSP = "default-src 'none'; frame-ancestors 'none'"
# Like the names in `hdrs`, an istr is lowercased once rather than on every lookup.
_CSP_HEADER = istr("Content-Security-Policy")
_NOSNIFF_HEADER = istr("X-Content-Type-Options")
NO_CACHE = "no-cache, private"


def add_security_headers(headers: CIMultiDict[str]) -> None:
    """Add the default security headers, and remove the Server header, which reveals library versions."""
    headers.pop(hdrs.SERVER, None)
    headers[_NOSNIFF_HEADER] = "nosniff"
    headers.setdefault(_CSP_HEADER, DENY_ALL_CSP)
    headers.setdefault(hdrs.CACHE_CONTROL, NO_CACHE)
