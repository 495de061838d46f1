"""Example: install an operator from its manifests, and run its pod as a local program.

    python3 run.py test examples/operators/test_with_pytest.py

Outside the clone, copy this file and the `blinky` directory, and run `pip install PATH-OF-THE-CLONE kopf kubernetes
pytest`.
"""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from kube32_sim.testing import Kube32

BLINKY = Path(__file__).parent / "blinky"


@pytest.mark.kube32(profile="kubernetes", clock="ticking", tls_self_signed=True)
def test_operator_recovers_from_a_missing_permission_and_a_crash(kube32: Kube32) -> None:
    command = [sys.executable, "-m", "kopf", "run", str(BLINKY / "blinky.py")]
    kube32.run_locally(image="example.com/blinky-operator:*", command=command)
    kube32.apply([BLINKY / "crd.yaml", BLINKY / "rbac.yaml", BLINKY / "operator.yaml"])
    kube32.wait_for("deployment/blinky-operator", "condition=Available")
    kube32.wait_for_watch("blinkies")  # An operator that watches the wrong type is available too.

    # Without permission to write Deployments, the operator reports the error and keeps trying.
    rules = kube32.get("role/blinky-operator")["rules"]
    kube32.patch("role/blinky-operator", {"rules": [rule for rule in rules if rule["resources"] != ["deployments"]]})
    kube32.apply(BLINKY / "hall.yaml")
    kube32.wait_for("blinky/hall", lambda blinky: "Forbidden" in str(blinky["metadata"]["annotations"]))
    kube32.patch("role/blinky-operator", {"rules": rules})
    kube32.wait_for("blinky/hall", "jsonpath={.status.lit}=2")

    # After a crash, it catches up with a change that it has missed.
    [pod] = kube32.list("pods", labels="app=blinky-operator")
    kube32.fault(f"pod/{pod['metadata']['name']}", "crash")
    kube32.patch("blinky/hall", {"spec": {"boards": 3}})
    kube32.wait_for("pods", "jsonpath={.status.containerStatuses[0].restartCount}=1", labels="app=blinky-operator")
    kube32.wait_for("blinky/hall", "jsonpath={.status.lit}=3")
