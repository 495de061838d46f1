"""Tests that pod warnings stay cheap and small for very long lists."""

from typing import Any

import pytest

from kube32_sim.apis.core.pod.validation import warnings


def test_port_overlap_check_is_linear(monkeypatch: pytest.MonkeyPatch) -> None:
    compared = 0
    real = warnings._describe_port_overlap

    def counted(port: dict[str, Any], other: dict[str, Any]) -> str:
        nonlocal compared
        compared += 1
        return real(port, other)

    monkeypatch.setattr(warnings, "_describe_port_overlap", counted)
    ports = [{"containerPort": 1, "protocol": "TCP", "hostPort": n + 1} for n in range(500)]
    assert warnings._get_port_warnings([({"ports": ports}, "spec.containers[0]")]) == []
    assert compared <= 500 * 16


def test_duplicate_check_is_linear() -> None:
    compared = 0

    class CountingStr(str):
        __slots__ = ()
        __hash__ = str.__hash__

        def __eq__(self, other: object) -> bool:
            nonlocal compared
            compared += 1
            return str.__eq__(self, other)

    secrets = [{"name": CountingStr(f"s{n}")} for n in range(500)]
    assert warnings._get_duplicate_warnings({"imagePullSecrets": secrets}, "spec") == []
    assert compared < 5000
