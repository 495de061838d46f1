"""Test the URLs at which admission and conversion webhooks are called."""

import pytest

from kube32_sim.apiserver.admission.webhook.client import WebhookUnreachableError, resolve_target


@pytest.mark.parametrize(
    ("path", "expected"),
    [("//validate", "/validate"), ("/a//b/", "/a/b"), ("/a/./b/../c", "/a/c"), ("/validate", "/validate"), ("", "/")],
)
def test_webhook_path_is_cleaned(path, expected):
    assert resolve_target({"url": f"https://[::1]:9443{path}"}).url == f"https://[::1]:9443{expected}"
    service = {"name": "hook", "namespace": "ns", "path": path}
    assert resolve_target({"service": service}).url == f"https://hook.ns.svc:443{expected}"


@pytest.mark.parametrize(("name", "namespace"), [("127.0.0.1:9443/", "ns"), ("example", "com/")])
def test_service_reference_cannot_name_another_host(name, namespace):
    with pytest.raises(WebhookUnreachableError, match="not found"):
        resolve_target({"service": {"name": name, "namespace": namespace}})
