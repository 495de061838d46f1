"""Test that the server logs the warnings that its clients do not show."""

import aiohttp
import pytest

from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.exec_sessions import V5, build_path, start_pod
from tests.support.wire import request_once

PODS = "/api/v1/namespaces/default/pods"
ADMISSION = "/apis/admissionregistration.k8s.io/v1"


async def test_warning_is_logged_once_unless_kubectl_shows_it(caplog) -> None:
    async with Engine(clock="virtual") as cluster:
        await request_once(cluster.port, "POST", PODS, objects.sized_pod("a", "128Mi"), User_Agent="kubectl/v1.34.0")
        assert caplog.messages == []
        for name in ("b", "c"):
            await request_once(cluster.port, "POST", PODS, objects.sized_pod(name, "128Mi"))
    (line,) = caplog.messages
    assert line.startswith(f"POST {PODS}: the nodes are ESP32 microcontrollers, and the memory request of 128Mi")


@pytest.mark.parametrize(("subresource", "command"), [("exec", ["echo", "hunter"]), ("attach", [])])
async def test_warning_in_a_handshake_with_kubectl_is_logged_once_without_the_command(
    caplog, subresource, command
) -> None:
    async with Engine(clock="virtual") as cluster:
        await start_pod(cluster, "p", image="busybox", command=["sleep", "3600"])
        await cluster.advance(10)
        async with aiohttp.ClientSession(cluster.url, headers={"User-Agent": "kubectl/v1.34.0"}) as http:
            for _ in range(2):
                async with http.ws_connect(build_path(*command), protocols=[V5]) as socket:
                    await socket.receive_bytes()
    assert caplog.messages == [
        f"GET {PODS}/p/{subresource}: kube32 does not serve pods/{subresource}, "
        "so real boards would reject this request"
    ]


async def test_warning_that_a_middleware_adds_is_logged(caplog) -> None:
    async with Engine(clock="virtual") as cluster:
        await request_once(cluster.port, "POST", "/apis/apps/v1/namespaces/default/statefulsets", objects.workload("a"))
    (line,) = caplog.messages
    assert "--profile kubernetes" in line


@pytest.mark.parametrize(
    ("strict", "fields", "text"),
    [
        (True, {}, "stringData: kube32 does not convert it"),
        (False, {"metadata": {"generateName": "s-"}}, "does not support generateName"),
        (False, {"datta": "hunter"}, 'unknown field "datta"'),
        (False, {"type": "kubernetes.io/tls"}, "failed to find any PEM data"),
    ],
)
async def test_own_warning_about_a_secret_is_logged(caplog, strict, fields, text) -> None:
    secret = objects.manifest("Secret", "s", stringData={"tls.crt": "hunter", "tls.key": "hunter"}) | fields
    async with Engine(clock="virtual", nodes=0, strict=strict) as cluster:
        await request_once(cluster.port, "POST", "/api/v1/namespaces/default/secrets", secret)
    assert text in caplog.text
    assert "hunter" not in caplog.text


async def test_warning_of_a_policy_about_a_secret_is_withheld(caplog) -> None:
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}
    specs = {
        "validatingadmissionpolicies": {
            "matchConstraints": {"resourceRules": [rule]},
            "validations": [{"expression": "false", "messageExpression": "'weak: ' + string(object.data.key)"}],
        },
        "validatingadmissionpolicybindings": {"policyName": "p", "validationActions": ["Warn"]},
    }
    async with Engine(clock="virtual", profile="kubernetes", nodes=0) as cluster:
        for plural, spec in specs.items():
            await request_once(cluster.port, "POST", f"{ADMISSION}/{plural}", {"metadata": {"name": "p"}, "spec": spec})
        secret = objects.manifest("Secret", "s", data={"key": "aHVudGVy"})
        response = await request_once(cluster.port, "POST", "/api/v1/namespaces/default/secrets", secret)
    assert "aHVudGVy" in response.header("Warning")
    assert "aHVudGVy" not in caplog.text
    assert "may quote a secret" in caplog.text
