"""Test how the web UI's static files are served and secured."""

import re
from pathlib import Path

import pytest

from kube32_sim.apiserver import ui
from kube32_sim.cluster.engine import Engine
from tests.support.servers import admin_token_file
from tests.support.wire import RawConnection, connected

FILES = sorted(path for path in ui.STATIC_DIR.iterdir() if path.is_file() and path.suffix != ".py")
MAX_LINES = 400


@pytest.mark.sample(4)
@pytest.mark.parametrize("path", sorted(ui.load_files()))
async def test_assets_are_served_with_content_security_policy(wire: RawConnection, path: str) -> None:
    response = await wire("GET", path)
    assert (response.status, response.body) == (200, ui.load_files()[path].content)
    assert response.header("Content-Security-Policy") == ui.CONTENT_SECURITY_POLICY
    assert response.header("X-Content-Type-Options") == "nosniff"
    assert "unsafe" not in ui.CONTENT_SECURITY_POLICY


async def test_assets_are_revalidated_by_etag(wire: RawConnection) -> None:
    first = await wire("GET", "/ui/main.js")
    assert first.header("Cache-Control") == "no-cache"
    cached = await wire("GET", "/ui/main.js", If_None_Match=f'"other", W/{first.header("ETag")}')
    assert (cached.status, cached.body, cached.header("ETag")) == (304, b"", first.header("ETag"))
    assert (await wire("GET", "/ui/main.js", If_None_Match='"other"')).status == 200


async def test_head_returns_content_length(wire: RawConnection) -> None:
    response = await wire("HEAD", "/ui/")
    assert response.status == 200
    assert int(response.header("Content-Length")) == len(ui.load_files()["/ui/"].content)


@pytest.mark.parametrize(("path", "location"), [("/ui", "ui/"), ("/ui?filter=a%26b+c", "ui/?filter=a%26b+c")])
async def test_path_without_trailing_slash_redirects(wire: RawConnection, path: str, location: str) -> None:
    response = await wire("GET", path)
    assert (response.status, response.header("Location")) == (308, location)


@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH", "DELETE", "OPTIONS"])
async def test_non_read_methods_return_405(wire: RawConnection, method: str) -> None:
    assert (await wire(method, "/ui/", b"")).status == 405


@pytest.mark.sample(6)
@pytest.mark.parametrize(
    "path",
    [
        "/ui/index.html", "/ui/missing.js", "/ui//main.js", "/ui/./main.js", "/ui/../ui/main.js", "/ui/../handler.py",
        "/ui/%2e%2e/handler.py", "/ui/..%2fhandler.py", "/ui/..%5chandler.py", "/ui/%00", "/ui/main.js/",
        "/ui/main.js%00", "/ui//etc/passwd", "/ui/" + "../" * 30 + "etc/passwd", "/uix", "/UI/",
    ],
)  # fmt: skip
async def test_unknown_and_traversal_paths_return_404(wire: RawConnection, path: str) -> None:
    assert (await wire("GET", path)).status == 404


async def test_assets_require_no_authentication(tmp_path: Path) -> None:
    async with (
        Engine(nodes=0, controllers="none", token_file=admin_token_file(tmp_path)) as cluster,
        connected(cluster.port) as wire,
    ):
        assert (await wire("GET", "/ui/")).status == 200
        assert (await wire("GET", "/ui/main.js")).status == 200
        assert (await wire("GET", "/api/v1/nodes")).status == 403


async def test_cross_site_requests_are_rejected_except_navigation(wire: RawConnection) -> None:
    assert (await wire("GET", "/ui/", Host="evil.example")).status == 403
    assert (await wire("GET", "/ui/main.js", Origin="http://evil.example")).status == 403
    assert (await wire("GET", "/ui/main.js", Sec_Fetch_Site="cross-site", Sec_Fetch_Mode="no-cors")).status == 403
    link = {"Sec_Fetch_Site": "cross-site", "Sec_Fetch_Mode": "navigate", "Sec_Fetch_Dest": "document"}
    assert (await wire("GET", "/ui/", **link)).status == 200


async def test_api_responses_use_deny_all_content_security_policy(bare: Engine, wire: RawConnection) -> None:
    response = await wire("GET", "/api/v1/nodes")
    assert response.header("Content-Security-Policy") == "default-src 'none'; frame-ancestors 'none'"


def test_assets_contain_no_html_injection_or_external_urls() -> None:
    for path in FILES:
        text = path.read_text(encoding="utf-8")
        assert text.count("\n") <= MAX_LINES, path.name
        assert not re.search(r"innerHTML|outerHTML|insertAdjacent|document\.write|\beval\b|new Function", text), (
            path.name
        )
        addresses = set(re.findall(r"https?://[^\s\"'`]+", text)) - {"http://www.w3.org/2000/svg"}
        assert not addresses, f"{path.name}: {addresses}"
    page = (ui.STATIC_DIR / "index.html").read_text(encoding="utf-8")
    assert not re.search(r"\son\w+=|\sstyle=|<style|<script(?![^>]* src=)", page)


def test_all_assets_are_served_and_imports_resolve() -> None:
    assert len(ui.load_files()) == len(FILES)
    assert all(set(re.findall(r'from "\./([\w.]+)"', path.read_text())) <= {p.name for p in FILES} for path in FILES)
