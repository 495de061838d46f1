"""Test the example admission webhooks, both standalone and with kopf."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.kubectl import Kubectl
from tests.support.operators import OPERATORS, kopf, kubeconfig_of, running_operator
from tests.support.waiting import until

GUARD = OPERATORS / "guard"
CONFIGURATIONS = "mutatingwebhookconfigurations,validatingwebhookconfigurations"


@pytest.fixture
def kubeconfig(admin: Kubectl) -> Iterator[Path]:
    admin("apply", "-f", str(GUARD / "rbac.yaml"), "-f", str(OPERATORS / "blinky/crd.yaml"))
    yield kubeconfig_of(admin, "guard")
    admin("delete", CONFIGURATIONS, "--all")  # the webhook server has stopped


@pytest.fixture
def guarded(admin: Kubectl) -> Iterator[Kubectl]:
    """Provide a kubectl for a namespace that the webhooks select."""
    admin("create", "namespace", "guarded")
    admin("label", "namespace", "guarded", "example.com/guarded=true")
    yield Kubectl(admin.kubeconfig, admin.home, "guarded")
    admin("delete", "namespace", "guarded", "--wait=false")


def blinky(name: str, **spec: Any) -> str:
    return json.dumps({"apiVersion": "example.com/v1", "kind": "Blinky", "metadata": {"name": name}, "spec": spec})


@pytest.mark.slow
def test_standalone_webhooks_mutate_deny_and_warn(admin: Kubectl, guarded: Kubectl, kubeconfig: Path) -> None:
    with running_operator(kubeconfig, str(GUARD / "webhook.py")) as operator:
        operator.wait_for_log("guarding at https://127.0.0.1:")
        guarded("run", "tagged", "--image=blinky:1.4")
        pod = guarded.json("get", "pod", "tagged")
        assert pod["spec"]["containers"][0]["resources"] == {"requests": {"memory": "24Ki"}}
        assert guarded.fails("run", "latest", "--image=blinky") == (
            'Error from server: admission webhook "images.guard.example.com" denied the request: '
            "specify a version for blinky\n"
        )
        assert guarded.stderr_of("run", "early", "--image=blinky:2-dev") == "Warning: blinky:2-dev is not a release\n"
        admin.run_without_warnings("run", "elsewhere", "--image=blinky", "--dry-run=server")

        operator.kill()
        error = guarded.fails("run", "late", "--image=blinky:1.4")
        assert 'failed calling webhook "memory.guard.example.com"' in error
        assert "connection refused" in error


@pytest.mark.slow
def test_kopf_webhooks_mutate_deny_and_unregister(admin: Kubectl, kubeconfig: Path) -> None:
    with running_operator(kubeconfig, *kopf("guard/kopf_guard.py")) as operator:
        until(lambda: registered_handlers(admin) == ["slow_down", "not_too_many"], "kopf writes its configurations")
        too_fast = blinky("hasty", period=0.1)
        warning = "Warning: nobody sees a LED that blinks faster than every 0.2 s\n"
        assert admin.stderr_of("create", "-f", "-", stdin=too_fast) == warning
        assert admin.json("get", "blinky", "hasty")["spec"] == {"boards": 1, "image": "blinky:1.4", "period": 0.2}
        error = admin.fails("create", "-f", "-", stdin=blinky("many", boards=11))
        assert error == (
            'Error from server: error when creating "STDIN": admission webhook '
            '"not-too-many.kopf-guard.example.com" denied the request: system:admin may have 10 boards at most\n'
        )
        assert "is invalid" in admin.fails("create", "-f", "-", stdin=blinky("more", boards=101)), "the schema's limit"
        assert operator.stop() == 0
    assert registered_handlers(admin) == [], "kopf must remove its webhooks on exit"
    admin.run_without_warnings("create", "-f", "-", stdin=blinky("many", boards=11))
    admin("delete", "blinkies", "--all")


def registered_handlers(admin: Kubectl) -> list[str]:
    """Return the names of the handlers in kopf's webhook configurations."""
    items = admin.json("get", CONFIGURATIONS)["items"]
    urls = [webhook["clientConfig"]["url"] for item in items for webhook in item.get("webhooks", [])]
    return [url.rpartition("/")[2] for url in urls]


@pytest.mark.slow
def test_guard_exits_without_permission_to_register_webhooks(admin: Kubectl, kubeconfig: Path) -> None:
    rules = admin.json("get", "clusterrole", "guard")["rules"]
    rules[0]["verbs"] = ["create"]
    admin("patch", "clusterrole", "guard", "--type=merge", "-p", json.dumps({"rules": rules}))
    with running_operator(kubeconfig, str(GUARD / "webhook.py")) as operator:
        until(lambda: operator.process.poll() is not None, "the operator exits")
        assert (
            'mutatingwebhookconfigurations.admissionregistration.k8s.io \\"guard\\" is forbidden: '
            'User \\"system:serviceaccount:default:guard\\" cannot patch resource' in operator.read_log()
        )
