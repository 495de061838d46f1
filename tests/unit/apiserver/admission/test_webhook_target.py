"""Test the URLs at which admission and conversion webhooks are called."""

import pytest

from kube32_sim.apiserver.admission.webhook.client import resolve_target


@pytest.mark.parametrize(
    ("path", "expected"),
    [("//validate", "/validate"), ("/a//b/", "/a/b"), ("/a/./b/../c", "/a/c"), ("/validate", "/validate"), ("", "/")],
)
def test_webhook_path_is_cleaned(path, expected):
    assert resolve_target({"url": f"https://[::1]:9443{path}"}).url == f"https://[::1]:9443{expected}"
    service = {"name": "hook", "namespace": "ns", "path": path}
    assert resolve_target({"service": service}).url == f"https://hook.ns.svc:443{expected}"
