"""Test that a crash fails the tests that use the crashed cluster, and no others."""

import pytest

pytestmark = pytest.mark.slow

TESTS = """
from unittest.mock import Mock
from kube32_sim.kubelet.sync import PodSyncer

POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "led"},
       "spec": {"containers": [{"name": "led", "image": "led:1"}]}}

def test_before(FIXTURE):
    pass

def test_crash(FIXTURE, monkeypatch):
    monkeypatch.setattr(PodSyncer, "sync", Mock(side_effect=LookupError("planted")))
    FIXTURE.create(POD)
    try:
        FIXTURE.wait_for("pod/led", "condition=Ready")
    except Exception:
        pass

def test_without_a_cluster():
    pass
"""


@pytest.mark.parametrize(
    ("fixture", "clock"), [("kube32", "virtual"), ("kube32", "shared"), ("kube32_session", "real")]
)
def test_crash_fails_a_test_that_does_not_notice_it(suite, fixture, clock):
    suite.write(test_user=TESTS.replace("FIXTURE", fixture))
    result = suite.run("-o", f"kube32_clock={clock}")
    result.assert_outcomes(passed=2, failed=1, errors=1)  # The cluster's teardown raises the crash too.
    result.stdout.fnmatch_lines(["*a kubelet (syncing pod default/led on *) crashed*", "FAILED*::test_crash*"])
