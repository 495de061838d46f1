"""Test the example kopf operator: handlers, timer, daemon, finalizer, restarts and peering."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.kubectl import Kubectl
from tests.support.operators import OPERATOR_SERVER_OPTIONS, OPERATORS, kopf, kubeconfig_of, running_operator
from tests.support.servers import running_server
from tests.support.waiting import WAIT_TIMEOUT, until

pytestmark = pytest.mark.slow

BLINKY = OPERATORS / "blinky"
TIMEOUT = f"--timeout={WAIT_TIMEOUT:.0f}s"
DEFINITION = "customresourcedefinition/blinkies.example.com"
FINALIZER = "blinkies.example.com/blinky-operator"


@pytest.fixture
def kubeconfig(admin: Kubectl) -> Iterator[Path]:
    yield install(admin)
    for name in admin("get", "blinkies", "-o", "name").split():  # the operator has stopped, so remove finalizers here
        admin("patch", name, "--type=merge", "-p", '{"metadata": {"finalizers": null}}')
        admin("delete", name)


def install(admin: Kubectl) -> Path:
    """Install the operator's CRD and RBAC rules, and return its kubeconfig."""
    admin("apply", "-f", str(BLINKY / "crd.yaml"), "-f", str(BLINKY / "rbac.yaml"))
    return kubeconfig_of(admin, "blinky-operator")


def blinky(name: str, boards: int) -> str:
    spec = {"boards": boards, "period": 0.1}
    return json.dumps({"apiVersion": "example.com/v1", "kind": "Blinky", "metadata": {"name": name}, "spec": spec})


def wait_for(admin: Kubectl, target: str, path: str, value: object) -> None:
    admin("wait", target, f"--for=jsonpath={{{path}}}={value}", TIMEOUT)


def get_or_none(admin: Kubectl, kind: str, name: str) -> Any:
    text = admin("get", kind, name, "--ignore-not-found", "-o", "json")
    return json.loads(text) if text else None


def event_messages(admin: Kubectl, name: str) -> set[str]:
    """Return the messages of the operator's Deployed events for a Blinky."""
    events = admin.json("get", "events", "--field-selector", f"involvedObject.name={name},involvedObject.kind=Blinky")
    return {event["message"] for event in events["items"] if event["reason"] == "Deployed"}


def test_operator_handles_create_update_and_delete(admin: Kubectl, kubeconfig: Path) -> None:
    with running_operator(kubeconfig, *kopf("blinky/blinky.py")):
        admin("create", "-f", "-", stdin=blinky("lamp", 2))
        wait_for(admin, "blinky/lamp", ".status.lit", 2)
        wait_for(admin, "blinky/lamp", ".status.deployment", "lamp")
        lamp, deployment = get_or_none(admin, "blinky", "lamp"), get_or_none(admin, "deployment", "lamp")
        assert lamp["metadata"]["finalizers"] == [FINALIZER]
        assert lamp["metadata"]["generation"] == 1, "status writes must not increment the generation"
        (owner,) = deployment["metadata"]["ownerReferences"]
        assert owner["uid"] == lamp["metadata"]["uid"]
        assert owner["controller"] is True
        for led in ("on", "off"):
            wait_for(admin, "blinky/lamp", ".status.led", led)

        admin("patch", "blinky", "lamp", "--type=merge", "-p", '{"spec": {"boards": 1}}')
        wait_for(admin, "blinky/lamp", ".status.lit", 1)
        expected = {"create: 2 boards blink", "update: 1 boards blink"}
        until(lambda: event_messages(admin, "lamp") == expected, "events are posted")

        admin("delete", "blinky", "lamp")
        assert admin("get", "pods", "-l", "example.com/blinky=lamp") == "", "pods must be deleted before their Blinky"
        until(lambda: not get_or_none(admin, "deployment", "lamp"), "the Deployment is collected")


def test_operator_reconciles_changes_made_while_it_was_stopped(admin: Kubectl, kubeconfig: Path) -> None:
    with running_operator(kubeconfig, *kopf("blinky/blinky.py")) as operator:
        for name in ("changed", "robbed", "leaving"):
            admin("create", "-f", "-", stdin=blinky(name, 1))
        for name in ("changed", "robbed", "leaving"):
            wait_for(admin, f"blinky/{name}", ".status.lit", 1)
        assert operator.stop() == 0
    admin("patch", "blinky", "changed", "--type=merge", "-p", '{"spec": {"boards": 2}}')
    admin("delete", "deployment", "robbed")
    admin("delete", "blinky", "leaving", "--wait=false")
    assert get_or_none(admin, "blinky", "leaving")["metadata"]["finalizers"] == [FINALIZER]
    with running_operator(kubeconfig, *kopf("blinky/blinky.py"), log="again"):
        wait_for(admin, "blinky/changed", ".status.lit", 2)
        until(lambda: get_or_none(admin, "deployment", "robbed"), "the Deployment is recreated")
        admin("wait", "blinky/leaving", "--for=delete", TIMEOUT)
        assert "resume: 1 boards blink" in event_messages(admin, "robbed")


def test_operator_recovers_once_missing_permission_is_granted(admin: Kubectl, kubeconfig: Path) -> None:
    rules = admin.json("get", "role", "blinky-operator")["rules"]
    reduced = [rule for rule in rules if rule["resources"] != ["deployments"]]
    admin("patch", "role", "blinky-operator", "--type=merge", "-p", json.dumps({"rules": reduced}))
    with running_operator(kubeconfig, *kopf("blinky/blinky.py")) as operator:
        admin("create", "-f", "-", stdin=blinky("refused", 1))
        operator.wait_for_log(
            r"deployments.apps \"refused\" is forbidden: User \"system:serviceaccount:default:blinky-operator\" "
            r"cannot patch resource \"deployments\" in API group \"apps\" in the namespace \"default\""
        )
        assert not get_or_none(admin, "deployment", "refused")
        admin("apply", "-f", str(BLINKY / "rbac.yaml"))
        wait_for(admin, "blinky/refused", ".status.lit", 1)


def test_higher_priority_peer_takes_over(admin: Kubectl, kubeconfig: Path) -> None:
    admin("apply", "-f", str(BLINKY / "peering-crd.yaml"))
    admin("apply", "-f", str(BLINKY / "peering.yaml"))
    peering = ("--peering", "blinky", "--priority")
    with running_operator(kubeconfig, *kopf("blinky/blinky.py", *peering, "1"), log="low") as low:
        admin("create", "-f", "-", stdin=blinky("first", 1))
        wait_for(admin, "blinky/first", ".status.lit", 1)
        with running_operator(kubeconfig, *kopf("blinky/blinky.py", *peering, "2"), log="high") as high:
            low.wait_for_log("Pausing operations in favour of")
            admin("create", "-f", "-", stdin=blinky("second", 1))
            wait_for(admin, "blinky/second", ".status.lit", 1)
            assert "[default/second]" in high.read_log()
            assert "[default/second]" not in low.read_log()
        low.wait_for_log("Resuming operations after the pause")


def test_operator_survives_crd_update_deletion_and_recreation(admin: Kubectl, kubeconfig: Path) -> None:
    with running_operator(kubeconfig, *kopf("blinky/blinky.py")):
        admin("create", "-f", "-", stdin=blinky("lamp", 1))
        wait_for(admin, "blinky/lamp", ".status.lit", 1)
        columns = [{"op": "remove", "path": "/spec/versions/0/additionalPrinterColumns"}]
        admin("patch", DEFINITION, "--type=json", "-p", json.dumps(columns))
        admin("patch", "blinky", "lamp", "--type=merge", "-p", '{"spec": {"boards": 2}}')
        wait_for(admin, "blinky/lamp", ".status.lit", 2)
        admin("delete", DEFINITION)
        until(lambda: not get_or_none(admin, "deployment", "lamp"), "the Deployment is collected")
        assert "the server could not find the requested resource" in admin.fails("get", "blinkies")
        admin("apply", "-f", str(BLINKY / "crd.yaml"))
        admin("create", "-f", "-", stdin=blinky("lamp", 1))
        wait_for(admin, "blinky/lamp", ".status.lit", 1)


def test_operator_sees_node_failure_and_token_expiry_in_virtual_time(tmp_path: Path) -> None:
    """The operator runs in real time while the cluster's clock jumps ahead."""
    with running_server(tmp_path, *OPERATOR_SERVER_OPTIONS, "--clock", "virtual") as server:
        admin = Kubectl(server.kubeconfig, tmp_path)
        with running_operator(install(admin), *kopf("blinky/blinky.py")) as operator:
            admin("create", "-f", "-", stdin=blinky("lamp", 3))
            until(lambda: get_or_none(admin, "deployment", "lamp"), "the Deployment is created")
            advance(admin, "10s")
            wait_for(admin, "blinky/lamp", ".status.lit", 3)
            admin("annotate", "node", "--all", "sim.kube32.io/fault=stopped")
            advance(admin, "10m")
            wait_for(admin, "blinky/lamp", ".status.lit", 0)
            advance(admin, "1h")
            operator.wait_for_log("Unauthorized")


def advance(admin: Kubectl, duration: str) -> None:
    body = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "ClockAdvance", "spec": {"duration": duration}}
    path = "/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance"
    admin("create", "-f", "-", "--raw", path, stdin=json.dumps(body))
