"""Test leader election and garbage collection with the example controller built on the official client."""

import json
import signal
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.timestamps import parse_time
from tests.support.kubectl import Kubectl
from tests.support.operators import OPERATORS, Operator, kubeconfig_of, running_operator
from tests.support.waiting import until

FLEET = OPERATORS / "fleet"
CONTROLLER = str(FLEET / "controller.py")


@pytest.fixture
def kubeconfig(admin: Kubectl) -> Iterator[Path]:
    admin("apply", "-f", str(FLEET / "crd.yaml"), "-f", str(FLEET / "rbac.yaml"))
    yield kubeconfig_of(admin, "fleet-controller")
    admin("delete", "fleets,leases", "--all")


def owned_names(admin: Kubectl, kinds: str) -> set[str]:
    """Return the objects that the Fleet owns, as kind/name."""
    return set(admin("get", kinds, "-l", "example.com/fleet=lamps", "-o", "name").split())


def lease(admin: Kubectl) -> dict[str, Any]:
    """Return the Lease's spec, or {} if it does not exist."""
    text = admin("get", "lease", "fleet-controller", "--ignore-not-found", "-o", "json")
    spec: dict[str, Any] = json.loads(text)["spec"] if text else {}
    return spec


@pytest.mark.slow
def test_standby_takes_over_after_killed_leaders_lease_expires(admin: Kubectl, kubeconfig: Path) -> None:
    with ExitStack() as running:
        replicas: dict[str, Operator] = {}
        for identity in "ab":
            operator = running_operator(kubeconfig, CONTROLLER, "--identity", identity, log=identity)
            replicas[identity] = running.enter_context(operator)
        leader = until(lambda: lease(admin).get("holderIdentity", ""), "a leader is elected")
        other = "ab".replace(leader, "")
        replicas[other].wait_for_log(f"lease held by {leader} and has not expired")
        replicas[other].process.send_signal(signal.SIGSTOP)  # It must not take over before the lease is inspected.
        running.callback(replicas[other].process.send_signal, signal.SIGCONT)
        admin("create", "-f", str(FLEET / "lamps.yaml"))
        admin("wait", "fleet/lamps", "--for=jsonpath={.status.ready}=3")
        expected = {"configmap/lamps-groups", "deployment.apps/lamps-esp32-c3", "deployment.apps/lamps-esp32-s3"}
        assert owned_names(admin, "configmaps,deployments") == expected

        replicas[leader].kill()
        groups = [{"board": "esp32-s3", "replicas": 1}]
        admin("patch", "fleet", "lamps", "--type=merge", "-p", json.dumps({"spec": {"groups": groups}}))
        old_lease = lease(admin)
        assert old_lease["holderIdentity"] == leader, "a killed leader cannot release its lease"
        replicas[other].process.send_signal(signal.SIGCONT)
        replicas[other].wait_for_log(f"{other} leads")
        new_lease = lease(admin)
        assert new_lease["holderIdentity"] == other
        waited = parse_time(new_lease["acquireTime"]) - parse_time(old_lease["renewTime"])
        assert waited > old_lease["leaseDurationSeconds"]
        until(
            lambda: owned_names(admin, "deployments") == {"deployment.apps/lamps-esp32-s3"}, "the new leader reconciles"
        )
        admin("wait", "fleet/lamps", "--for=jsonpath={.status.ready}=1")
        admin("wait", "fleet/lamps", "--for=jsonpath={.status.observedGeneration}=2")

        admin("delete", "fleet", "lamps")
        until(lambda: not owned_names(admin, "configmaps,deployments,pods"), "owned objects are collected")


@pytest.mark.slow
def test_leader_election_fails_without_permission_to_create_lease(admin: Kubectl, kubeconfig: Path) -> None:
    rules = admin.json("get", "role", "fleet-controller")["rules"]
    reduced = [rule for rule in rules if rule["verbs"] != ["create"]]
    admin("patch", "role", "fleet-controller", "--type=merge", "-p", json.dumps({"rules": reduced}))
    with running_operator(kubeconfig, CONTROLLER, "--identity", "a") as operator:
        operator.wait_for_log(
            'leases.coordination.k8s.io is forbidden: User \\"system:serviceaccount:default:fleet-controller\\" '
            'cannot create resource \\"leases\\" in API group \\"coordination.k8s.io\\" in the namespace '
        )
        assert not lease(admin)
