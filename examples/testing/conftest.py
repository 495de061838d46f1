"""Prepare the examples, and skip the asynchronous ones if pytest-asyncio is not installed."""

import sys
from pathlib import Path

import pytest

# test_kubelet_script.py imports the script that it tests, which is in the parent directory.
sys.path.append(str(Path(__file__).resolve().parents[1]))


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("asyncio"):
        pytest.importorskip("pytest_asyncio", reason="needs `pip install pytest-asyncio`")
