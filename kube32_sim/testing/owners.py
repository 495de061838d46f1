"""Tie a started program to the test or fixture that is running, so that it ends with that."""

from collections.abc import Callable, Generator
from typing import Any

import pytest

Finalizer = Callable[[], None]

_OWNERS = pytest.StashKey[list[Callable[[Finalizer], None]]]()  # their `addfinalizer` methods, the innermost last


def add_finalizer(config: pytest.Config, finalizer: Finalizer) -> None:
    """Call a function when the running test or fixture ends. If there is none, call it when pytest ends."""
    owners = config.stash.get(_OWNERS, None) or [config.add_cleanup]
    owners[-1](finalizer)


@pytest.hookimpl(hookwrapper=True, specname="pytest_runtest_call")
def pytest_track_test(item: pytest.Item) -> Generator[None, Any]:
    owners = item.config.stash.setdefault(_OWNERS, [])
    owners.append(item.addfinalizer)
    yield
    owners.pop()


@pytest.hookimpl(hookwrapper=True, specname="pytest_fixture_setup")
def pytest_track_fixture(request: pytest.FixtureRequest) -> Generator[None, Any]:
    owners = request.config.stash.setdefault(_OWNERS, [])
    owners.append(request.addfinalizer)
    yield
    owners.pop()
