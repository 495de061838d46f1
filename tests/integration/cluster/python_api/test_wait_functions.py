"""Test the advice for a function of `wait_for` that calls its cluster."""

from __future__ import annotations

import pytest

from kube32_sim import Cluster


def test_second_wait_replaces_a_call_from_a_function() -> None:
    with Cluster(clock="virtual") as cluster:
        with pytest.raises(RuntimeError, match="give each object its own wait_for"):
            cluster.wait_for("node/esp32-node-01", lambda _: cluster.get("node/esp32-node-02"))
        assert cluster.wait_for("node/esp32-node-01", lambda node: node["status"])
        assert cluster.wait_for("node/esp32-node-02", lambda node: node["status"])
