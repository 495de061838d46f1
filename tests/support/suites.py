"""Hooks that decide which tests run in the regular suite, and in what order. tests/conftest.py imports them."""

import os
import zlib
from collections import defaultdict
from collections.abc import Generator
from random import Random

import pytest

_WORKER = os.environ.get("PYTEST_XDIST_WORKER", "")


def is_regular_suite(config: pytest.Config) -> bool:
    return config.option.markexpr == "not slow"


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Let each xdist worker import the modules in another order, so that in a new clone only one compiles each."""
    report = yield
    if _WORKER and isinstance(collector, pytest.Directory):
        Random(_WORKER).shuffle(report.result)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Generator[None]:
    if _WORKER:  # All workers must agree on the order of the tests.
        items.sort(key=lambda item: item.path.parts)
    mark_unsampled_cases(items)
    yield  # Pytest deselects tests here.
    _interleave_for_workers(items)


def mark_unsampled_cases(items: list[pytest.Item]) -> None:
    """For each test with the marker `sample(count)`, mark all but `count` of its cases as slow.

    The test of a rule is never sampled, because the case that a change breaks could be among those left out.
    """
    cases: dict[str, list[pytest.Item]] = defaultdict(list)
    for item in items:
        markers = {marker.name for marker in item.iter_markers()}
        if "sample" in markers and markers.isdisjoint({"slow", "rule"}):
            cases[item.nodeid.partition("[")[0]].append(item)
    for group in cases.values():
        [count] = next(group[0].iter_markers("sample")).args
        # Taking every nth case could select only one value of a stacked parameter.
        group.sort(key=lambda item: zlib.crc32(item.name.encode()))
        for item in group[count:]:
            item.add_marker(pytest.mark.slow)


def _interleave_for_workers(items: list[pytest.Item]) -> None:
    """Give each xdist worker a share of the stress, conformance and end-to-end tests, and then of the short tests.

    Workers start with equal, consecutive parts of the list, and an idle worker steals from the end of another's part.
    A long test that started late would finish while the other workers are idle.
    """
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    groups: dict[str, list[pytest.Item]] = {"tests/stress/": [], "tests/conformance/": [], "tests/e2e/": [], "": []}
    for item in items:
        groups[next(filter(item.nodeid.startswith, groups))].append(item)
    items[:] = [
        item
        for worker in range(workers)
        for group in groups.values()
        for item in group[len(group) * worker // workers : len(group) * (worker + 1) // workers]
    ]
