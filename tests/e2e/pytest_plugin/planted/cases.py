"""The tests that are explored. Their parameter selects a planted bug, or none if it is `correct`."""

from __future__ import annotations

import threading
from collections.abc import Iterator

import httpx
import pytest
from programs import Launcher, Operator, create_after_watching

from kube32_sim.testing import Kube32

pytestmark = pytest.mark.kube32(profile="kubernetes")


@pytest.fixture
def http(kube32: Kube32) -> httpx.Client:
    # Without `verify`, each client would spend 30 ms on loading certificates.
    return httpx.Client(base_url=f"{kube32.url}/api/v1/namespaces/default", trust_env=False, verify=False, timeout=60)


@pytest.fixture
def operator(kube32: Kube32, http: httpx.Client, bug: str) -> Iterator[None]:
    operator = Operator(http, bug)
    threading.Thread(target=operator.run, daemon=True).start()
    kube32.wait_for_watch("configmaps")
    yield
    operator.stopped.set()


def test_launcher(http: httpx.Client, bug: str) -> None:
    assert Launcher(http, bug).run() == "first\nlast\n"


@pytest.mark.usefixtures("operator")
def test_operator(kube32: Kube32) -> None:
    kube32.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "labels": {"task": ""}}})
    kube32.wait_for("configmap/a", "jsonpath={.data.done}=yes")
    kube32.get("secret/a")


def test_cache(kube32: Kube32, http: httpx.Client, bug: str) -> None:
    create_after_watching(http, bug)
    assert len(kube32.list("secrets")) == 1
