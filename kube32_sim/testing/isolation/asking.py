"""Tell whether the running test has asked for a simulated cluster, directly or through a fixture."""

from __future__ import annotations

from collections.abc import Callable, Generator
from functools import partial
from typing import Any

import pytest

from kube32_sim.testing.options import CLUSTER_FIXTURES


def _has_cluster_fixture(item: pytest.Item) -> bool:
    """Return whether a test's arguments or markers lead to one of our cluster fixtures, and not to a namesake."""
    for name in CLUSTER_FIXTURES.intersection(getattr(item, "fixturenames", ())):
        # pytest has no public way to find a fixture's definitions. The last one is the closest to the test.
        definitions = getattr(getattr(item, "_fixtureinfo", None), "name2fixturedefs", {}).get(name, ())
        # With its own name, a fixture asks for the one that it overrides.
        innermost = next((each for each in reversed(definitions) if name not in each.argnames), None)
        if innermost is None or "_kube32_loop" in innermost.argnames:  # All of ours need that loop.
            return True
    return False


class AskingTests:
    """A pytest plugin that also follows `getfixturevalue`, which a test's list of fixtures leaves out.

    A fixture with a wider scope makes that call only once, but every test that uses the fixture has asked through it.

    Args:
        on_change: Is called with the answer before each test, and whenever it changes.
    """

    def __init__(self, on_change: Callable[[bool], None]) -> None:
        self.has_asked = False
        self._on_change = on_change
        self._starting: list[object] = []  # the definitions of the fixtures that are being set up
        self._asking: set[object] = set()  # those that have asked for a cluster in their latest setup

    def note_request(self) -> None:
        """Record that the test has asked, and so have the fixtures that are being set up."""
        self._asking.update(self._starting)
        if not self.has_asked:
            self.has_asked = True
            self._on_change(True)

    def find_fixture(self, find: Callable[[object, str], object], request: object, name: str) -> object:
        """Stand in for the method through which pytest gets every fixture. No hook is called for a cached one."""
        __tracebackhide__ = True
        definition = find(request, name)
        is_hashable = name != "request"  # Before pytest 9, the definition of `request` is not.
        if name == "_kube32_loop" or (is_hashable and definition in self._asking):
            self.note_request()
        return definition

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None, Any]:
        self.has_asked = _has_cluster_fixture(item)
        self._on_change(self.has_asked)
        yield

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: object, request: pytest.FixtureRequest) -> Generator[None, Any]:
        self._asking.discard(fixturedef)
        self._starting.append(fixturedef)
        yield
        self._starting.remove(fixturedef)
        if fixturedef in self._asking:
            # Its teardown may come at the end of a test that has not asked. The latest finalizer runs first.
            request.addfinalizer(partial(self._on_change, True))

    def pytest_fixture_post_finalizer(self, fixturedef: object) -> None:
        if fixturedef in self._asking:
            self._on_change(self.has_asked)
