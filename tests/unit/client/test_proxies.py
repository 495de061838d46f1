"""The proxy variables mean what they do in Go's `httpproxy` package. These tests open no connection."""

import pytest

from kube32_sim.client.proxies import find_proxy

PROXY = "http://proxy.example:3128"


@pytest.mark.parametrize(
    ("server", "no_proxy"),
    [
        ("https://localhost:6443", ""),
        ("https://127.8.0.1", ""),
        ("https://[::1]:6443", ""),
        ("https://api.example", "*"),
        ("https://api.example", "other.example, API.example"),
        ("https://API.example", "example"),
        ("https://api.example", ".example"),
        ("https://api.example", "*.example"),
        ("https://api.example", "api.example:443"),
        ("https://192.0.2.7:6443", "192.0.2.7"),
        ("https://192.0.2.7:6443", "192.0.2.7:6443"),
        ("https://192.0.2.7", "bad/range,192.0.2.0/24"),
        ("https://192.0.2.7", "192.0.2.99/24"),
        ("https://[2001:db8::7]", "192.0.2.0/24,2001:db8::/32"),
        ("https://[2001:db8::7]", "2001:db8:0::7"),
        ("https://[2001:db8::7]:6443", "[2001:db8::7]:6443"),
    ],
)
def test_exempt_server_is_reached_directly(server: str, no_proxy: str) -> None:
    assert find_proxy(server, {"HTTPS_PROXY": PROXY, "NO_PROXY": no_proxy}) is None


@pytest.mark.parametrize(
    ("server", "no_proxy"),
    [
        ("https://api.example", ""),
        ("https://api.example.", ",:443"),
        ("https://api.example", "pi.example"),
        ("https://api.example", ".api.example"),
        ("https://api.example", "*.api.example"),
        ("https://api.example", "api.*"),
        ("https://api.example", "other.example api.example"),
        ("https://api.example", "0.0.0.0/0"),
        ("https://api.example:6443", "api.example:443"),
        ("https://192.0.2.7", "2.7"),
        ("https://192.0.2.7", "192.0.2.8/29"),
        ("https://192.0.2.7", "192.0.2.7:6443"),
    ],
)
def test_other_server_is_reached_through_the_proxy(server: str, no_proxy: str) -> None:
    assert find_proxy(server, {"HTTPS_PROXY": PROXY, "NO_PROXY": no_proxy}) == PROXY


@pytest.mark.parametrize(
    ("server", "environ", "expected"),
    [
        ("https://api.example", {"HTTPS_PROXY": PROXY, "https_proxy": "http://other.example"}, PROXY),
        ("https://api.example", {"HTTPS_PROXY": "", "https_proxy": PROXY}, PROXY),
        ("https://api.example", {"HTTPS_PROXY": "proxy.example:3128"}, PROXY),
        ("https://api.example", {"HTTPS_PROXY": PROXY, "no_proxy": "example"}, None),
        ("https://api.example", {"HTTPS_PROXY": PROXY, "no_proxy": "example", "NO_PROXY": "other"}, PROXY),
        ("https://api.example", {"HTTP_PROXY": PROXY, "ALL_PROXY": PROXY}, None),
        ("http://api.example", {"HTTPS_PROXY": PROXY}, None),
        ("http://api.example", {"http_proxy": PROXY}, PROXY),
    ],
)
def test_variable_is_chosen_by_scheme_and_case(server: str, environ: dict[str, str], expected: str | None) -> None:
    assert find_proxy(server, environ) == expected


@pytest.mark.parametrize("proxy", ["socks5://ann:secret@proxy.example", "http://ann:secret@proxy.example:x", "http://"])
def test_unusable_proxy_is_an_error_without_its_password(proxy: str) -> None:
    with pytest.raises(ValueError, match=r"^\$HTTPS_PROXY is not an http:// or https:// URL") as caught:
        find_proxy("https://api.example", {"HTTPS_PROXY": proxy})
    assert "secret" not in str(caught.value)
