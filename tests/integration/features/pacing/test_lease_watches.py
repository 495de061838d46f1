"""Test that skipping time hides no renewal from a client that watches the nodes' Leases."""

import json
from contextlib import suppress
from http.client import HTTPResponse
from itertools import pairwise
from typing import Any
from urllib.request import urlopen

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.features.pacing import lease_watches
from kube32_sim.testing import Kube32
from tests.support.handles import get_engine

API = "/apis/coordination.k8s.io/v1"
NODE_LEASES = f"{API}/namespaces/kube-node-lease/leases?watch=1"
BOARD = "esp32-node-02"


def read_gaps(kube32: Kube32, watch: HTTPResponse, node: str) -> list[int]:
    """Return the seconds between the renewals of a node that a watch has received so far."""
    last = kube32.get(f"lease/{node}", namespace="kube-node-lease")["spec"]["renewTime"]
    times: list[str] = []
    while last not in times[-1:]:
        lease = json.loads(watch.readline())["object"]
        if lease["metadata"]["name"] == node:
            times.append(lease["spec"]["renewTime"])
    return [round(later - earlier) for earlier, later in pairwise(map(parse_time, times))]


@pytest.mark.parametrize("clock", ["virtual", "ticking"])
@pytest.mark.parametrize(("profile", "node", "interval"), [("kube32", BOARD, 5), ("kubernetes", "linux-1", 10)])
def test_watch_receives_every_renewal(clock: Any, profile: Any, node: str, interval: int) -> None:
    with Cluster(clock=clock, profile=profile) as kube32, urlopen(kube32.url + NODE_LEASES) as watch:
        kube32.advance("6m")
        assert max(read_gaps(kube32, watch, node)) == interval


def test_watch_of_all_namespaces_sees_only_the_gap_of_an_outage() -> None:
    with Cluster(clock="virtual") as kube32, urlopen(f"{kube32.url}{API}/leases?watch=1") as watch:
        kube32.fault(BOARD, "partitioned:2m")
        kube32.advance("10m")
        gaps = read_gaps(kube32, watch, BOARD)
    assert [gap for gap in gaps if gap > 5] == [pytest.approx(120, abs=5)]


def test_wait_that_skips_to_its_timeout_hides_no_renewal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube32_sim.features.pacing.waits.MAX_REAL_WAIT", 0)
    with Cluster(clock="ticking") as kube32, urlopen(kube32.url + NODE_LEASES) as watch:
        with suppress(TimeoutError):
            kube32.wait_for("pod/missing", "create", timeout="2m")
        assert max(read_gaps(kube32, watch, BOARD)) == 5


@pytest.mark.parametrize(
    "path",
    [
        "/api/v1/nodes?watch=1",
        f"{API}/namespaces/default/leases?watch=1",
        f"{API}/leases?watch=1&fieldSelector=metadata.name=leader",
    ],
)
def test_other_watches_let_renewals_be_skipped(path: str) -> None:
    with Cluster(clock="virtual") as kube32, urlopen(kube32.url + path):
        store = get_engine(kube32).registry.store
        before = store.revision
        kube32.advance("24h")
        assert store.revision - before < 200


def test_renewals_beyond_the_limit_are_skipped_with_a_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lease_watches, "MAX_RENEWALS", 24)
    with Cluster(clock="virtual") as kube32, urlopen(kube32.url + NODE_LEASES) as watch:
        kube32.advance("1h")
        assert max(read_gaps(kube32, watch, BOARD)) > 3000
        (warning,) = get_engine(kube32).history.log_requests().pop_warnings()
        assert "has been sent 24 renewals; those after 2026-01-01T00:00:59Z were skipped" in warning

        kube32.advance("50s")
        assert max(read_gaps(kube32, watch, BOARD)) == 5
        assert get_engine(kube32).history.log_requests().pop_warnings() == []
