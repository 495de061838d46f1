"""Test the process setup of long-running commands."""

import resource

import pytest

from kube32_sim.cli.process import _raise_open_file_limit


def test_open_file_limit_is_raised_if_the_hard_limit_is_refused_as_on_macos(monkeypatch: pytest.MonkeyPatch) -> None:
    limits = [(256, resource.RLIM_INFINITY)]

    def set_limit(kind: int, limit: tuple[int, int]) -> None:
        if limit[0] == resource.RLIM_INFINITY:
            raise ValueError("current limit exceeds maximum limit")
        limits.append(limit)

    monkeypatch.setattr(resource, "getrlimit", lambda kind: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    _raise_open_file_limit()
    assert limits[-1] == (10_240, resource.RLIM_INFINITY)
