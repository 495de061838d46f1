"""What browsers are told of every answer: that it is no page, is not to be guessed at, framed or kept.

Answers of the API are data.  Nothing here, or anywhere, lets pages of other origins read answers (CORS): that would be
for them only.
"""

from __future__ import annotations

from multidict import CIMultiDict

DENY_ALL_CSP = "default-src 'none'; frame-ancestors 'none'"
_CSP_HEADER, _CACHE_CONTROL_HEADER = "Content-Security-Policy", "Cache-Control"
_NOSNIFF_HEADER = "X-Content-Type-Options"
NO_CACHE = "no-cache, private"


def add_security_headers(headers: CIMultiDict[str]) -> None:
    """Add to the headers of an answer what it does not say itself; versions of libraries are nobody's business."""
    headers.pop("Server", None)
    headers[_NOSNIFF_HEADER] = "nosniff"
    if _CSP_HEADER not in headers:
        headers[_CSP_HEADER] = DENY_ALL_CSP
    if _CACHE_CONTROL_HEADER not in headers:
        headers[_CACHE_CONTROL_HEADER] = NO_CACHE
