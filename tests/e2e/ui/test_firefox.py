"""Test the dashboard's main jobs in Firefox."""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.e2e.ui.helpers import advance
from tests.support.firefox import Firefox, running_firefox
from tests.support.objects import pod, with_kind
from tests.support.ports import reserve_port
from tests.support.servers import running_server

pytestmark = pytest.mark.slow

LIVE = "document.body?.dataset.connection === 'live'"


@pytest.fixture(scope="module")
def firefox(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Firefox]:
    with running_firefox(tmp_path_factory.mktemp("firefox")) as running:
        yield running


@pytest.fixture
def tab(firefox: Firefox, tmp_path: Path) -> Iterator[Firefox]:
    """Open the page of two boards, one of which runs the pod `lamp`."""
    with running_server(tmp_path, "--clock", "virtual") as server, closing(server.http()) as api:
        annotations = {"sim.kube32.io/log": "lamp is on"}
        lamp = pod("lamp", annotations=annotations, spec={"nodeName": "esp32-node-02"})
        api.post("/api/v1/namespaces/default/pods", lamp)
        advance(api, "10s")
        firefox.get(f"{server.url}/ui/")
        firefox.wait(LIVE)
        yield firefox


def test_node_fails_after_a_power_off_and_a_skip(tab: Firefox) -> None:
    tab.click("[aria-label='Power off esp32-node-02']")
    tab.wait_for_text("#boards", "Powered off, not yet detected")
    tab.click("[data-advance='1m']")
    tab.wait_for_text("#total-boards", "1 of 2")
    tab.wait_for_text("#boards", "Last reported Running")
    tab.type("#filter", "NotReady")
    tab.wait_for_text("#shown", "1 of 2 nodes")


def test_pod_shows_its_log_and_why(tab: Firefox) -> None:
    tab.click("#boards [data-ref='pod/default/lamp']")
    tab.wait_for_text("#details-state", "Running, 1/1 ready")
    for name, text in (("logs", "lamp is on"), ("yaml", "name: lamp"), ("why", "esp32-node-02")):
        tab.click(f"#tab-{name}")
        tab.wait_for_text("#details-body", text)


def test_preview_places_a_pod(tab: Firefox) -> None:
    tab.type("#manifest", json.dumps(with_kind("Pod", pod("a"))))
    tab.click("#preview-form button")
    tab.wait_for_text("#preview-status", "Yes: 1 pod would be placed")


def test_hidden_tab_shows_the_new_cluster_after_a_restart(firefox: Firefox, tmp_path: Path) -> None:
    options = ("--port", str(reserve_port()), "--clock", "virtual")
    (tmp_path / "second").mkdir()
    with running_server(tmp_path, *options, "--nodes", "1") as first:
        firefox.get(f"{first.url}/ui/")
        firefox.wait_for_text("#boards", "esp32-node-01")
        other = firefox.call("browsingContext.create", type="tab")["context"]
        firefox.wait("document.hidden")
    with running_server(tmp_path / "second", *options, "--nodes", "linux=3"):
        firefox.call("browsingContext.close", context=other)
        firefox.call("browsingContext.activate", context=firefox.context)
        firefox.wait(LIVE)
        assert "esp32-node-01" not in firefox.evaluate("document.querySelector('#boards').textContent")["value"]
