"""Serve the static files of the web UI at /ui/.

The files contain no cluster data, so they need no authentication; the page calls the API with the user's credentials.
They are loaded into a dictionary on first use, so request paths never reach the file system.

The page is plain JavaScript, without a build step. Browsers allow six connections per server, so it watches only
nodes, pods and Events, and polls everything else. `freshness.js` decides whether the page may call itself live.
`.ci/dashboard` checks the types in its JSDoc, for which `tools/dashboard/` declares the shapes of the API's objects.
"""

import hashlib
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from aiohttp import web

from kube32_sim.apimachinery.errors import method_not_allowed
from kube32_sim.apimachinery.mock_defenses.unmocked import read_real_file, unmocked_os
from kube32_sim.apiserver.endpoints.responses import build_plain_not_found_response

ROOT = "/ui"
STATIC_DIR = Path(__file__).parent
_CONTENT_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
}
CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'"
)
"""Restricts the page to its own files and this server, and prevents strings from being parsed as HTML or script."""


@dataclass(frozen=True, slots=True)
class _StaticFile:
    content: bytes
    content_type: str
    etag: str


@cache
def load_files() -> dict[str, _StaticFile]:
    """Load all static files, keyed by URL path."""
    files = {}
    for path in sorted(STATIC_DIR / name for name in unmocked_os.listdir(STATIC_DIR)):
        if path.suffix in _CONTENT_TYPES:
            content = read_real_file(path)
            etag = f'"{hashlib.sha256(content).hexdigest()[:32]}"'
            name = "" if path.name == "index.html" else path.name
            files[f"{ROOT}/{name}"] = _StaticFile(content, _CONTENT_TYPES[path.suffix], etag)
    return files


def is_ui_path(path: str) -> bool:
    return path.startswith(ROOT) and path[len(ROOT) : len(ROOT) + 1] in ("", "/")


def serve_file(request: web.BaseRequest, path: str, cluster_id: str) -> web.Response:
    """Serve a path under /ui, raising a 405 for methods other than GET and HEAD.

    The page polls for `cluster_id`, to learn that the server answers, and whether another has taken its place.
    """
    if request.method not in ("GET", "HEAD"):
        raise method_not_allowed()
    if path == f"{ROOT}/cluster-id":
        return web.Response(text=cluster_id, headers={"Cache-Control": "no-store"})
    if path == ROOT:
        query = request.rel_url.raw_query_string
        location = f"ui/?{query}" if query else "ui/"  # relative, to work behind a proxy
        return web.Response(status=308, headers={"Location": location})
    file = load_files().get(path)
    if file is None:
        return build_plain_not_found_response()
    headers = {
        "Content-Type": file.content_type,
        "Content-Security-Policy": CONTENT_SECURITY_POLICY,
        "Referrer-Policy": "no-referrer",
        "Cross-Origin-Opener-Policy": "same-origin",
        "Cache-Control": "no-cache",  # always revalidate, in case the server was upgraded
        "ETag": file.etag,
    }
    if_none_match = request.headers.get("If-None-Match", "")
    if if_none_match.strip() == "*" or file.etag in (
        tag.strip().removeprefix("W/") for tag in if_none_match.split(",")
    ):
        return web.Response(status=304, headers=headers)
    return web.Response(body=file.content, headers=headers)
