"""Test at three widths that the worst node comes first, that a fault moves no node, and that the filter is right."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.e2e.ui.helpers import (
    ECHO,
    FIND_OVERFLOW,
    advance,
    open_page,
    resize,
    set_fault,
    wait_for_text,
    wait_for_texts,
)
from tests.support.browser import Browser
from tests.support.http import Http
from tests.support.objects import container, pod, workload
from tests.support.servers import Server, running_server

EMPTY = [f"generic-{number}" for number in range(1, 7)]
BUSY = "generic-9"
TALL = 7000  # The browser lays out only the cards that are near the window.
MEASURE_NODES = """
    await new Promise(requestAnimationFrame);
    const links = document.querySelectorAll(":is(#nodes h3, #map) > a");
    return [...links].map((link) => [link.dataset.ref, link.offsetLeft, link.getBoundingClientRect().top]);"""
FAIL_FORECASTS = """
    const realFetch = window.fetch;
    const failure = () => Promise.resolve(new Response("", { status: 500 }));
    window.fetch = (url, options) => (String(url).includes("nodeforecasts") ? failure() : realFetch(url, options));"""
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"

at_each_width = pytest.mark.parametrize("width", [320, 768, 1280])


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    options = ("--nodes", "generic=12", "--clock", "virtual")
    with running_server(tmp_path_factory.mktemp("places"), *options) as running, closing(running.http()) as api:
        spec = {"nodeName": BUSY, "containers": [container(image=ECHO)]}
        api.post("/api/v1/namespaces/default/pods", pod("lamp", labels={"app": "blinky"}, spec=spec))
        api("PATCH", "/api/v1/nodes/generic-1", {"metadata": {"labels": {"app": "pump"}}})
        advance(api, "10s")
        yield running


@pytest.fixture
def api(server: Server) -> Iterator[Http]:
    """Yield a client, and restore the nodes afterward."""
    with closing(server.http()) as client:
        yield client
        for name in (*EMPTY, BUSY):
            set_fault(client, name, None)
        advance(client, "20s")


@at_each_width
def test_node_that_will_lose_a_pod_is_the_first_problem(
    browser: Browser, server: Server, api: Http, width: int
) -> None:
    for name in EMPTY:
        set_fault(api, name, "stopped")
    advance(api, "20s")
    resize(browser, width)
    open_page(browser, server.url)
    set_fault(api, BUSY, "stopped")
    wait_for_texts(browser, "#node-problems a", [BUSY, *EMPTY])
    wait_for_text(browser, "#node-problems > li", "Eviction of 1 pod")
    assert browser.text("#node-problems-title") == "7 nodes with problems"
    assert browser.run(FIND_OVERFLOW) == []


@at_each_width
@pytest.mark.parametrize("view", ["cards", "tiles", "map"])
def test_faults_move_no_node(browser: Browser, server: Server, api: Http, width: int, view: str) -> None:
    resize(browser, width, TALL)
    open_page(browser, server.url, query=f"view={view}")
    wait_for_texts(browser, "#node-problems-title", ["No node has a problem"])
    before = browser.run(MEASURE_NODES)
    assert len(before) == 12
    for name in (*EMPTY, BUSY):
        set_fault(api, name, "stopped")
    advance(api, "20s")
    wait_for_text(browser, "#node-problems", "Eviction of 1 pod")
    browser.wait("document.querySelectorAll('#node-problems > [data-state=bad]').length === 7")
    assert browser.run(MEASURE_NODES) == before


@at_each_width
@pytest.mark.parametrize("view", ["cards", "tiles"])
def test_new_pods_and_workloads_move_no_node(browser: Browser, tmp_path: Path, width: int, view: str) -> None:
    resize(browser, width, TALL, mobile=True)
    browser.execute_cdp_cmd("Emulation.setTouchEmulationEnabled", {"enabled": True})  # This makes the marks larger.
    with (
        running_server(tmp_path, "--nodes", "generic=6", "--clock", "virtual") as server,
        closing(server.http()) as api,
    ):
        open_page(browser, server.url, query=f"view={view}")
        before = browser.run(MEASURE_NODES)
        for name, node, replicas in (("placed", "generic-0", 12), ("pending", "missing", 2)):
            spec = {"nodeSelector": {"kubernetes.io/hostname": node}, "containers": [container(image=ECHO)]}
            template = pod(name, labels={"app": name}, spec=spec)
            api.post(DEPLOYMENTS, workload(name, replicas=replicas, template=template))
        advance(api, "10s")
        wait_for_texts(browser, "#total-pods, #waiting-count, #workloads-count", ["12 of 14", "2", "2"])
        assert browser.run(MEASURE_NODES) == before
        assert browser.run(FIND_OVERFLOW) == []


@at_each_width
def test_note_about_stale_data_moves_no_node(browser: Browser, server: Server, width: int) -> None:
    resize(browser, width)
    open_page(browser, server.url)
    before = browser.run(MEASURE_NODES)
    browser.run(FAIL_FORECASTS)
    wait_for_text(browser, "#cluster > .stale-note", "Not up to date: countdowns")
    assert browser.run(MEASURE_NODES) == before
    assert browser.run("return document.querySelector('#cluster > .stale-note').getBoundingClientRect().top") < 667


@at_each_width
def test_restore_stays_in_place_at_the_top_of_the_page(browser: Browser, server: Server, api: Http, width: int) -> None:
    set_fault(api, "generic-1", "stopped")
    advance(api, "20s")
    resize(browser, width, 2000)
    open_page(browser, server.url, query="view=cards")
    wait_for_text(browser, "#node-problems", "Lease renewed")
    button = "[aria-label='Restore generic-1']"
    top = f'return document.querySelector("{button}").getBoundingClientRect().top'
    before = browser.run(top)
    browser.click(button)
    advance(api, "20s")
    wait_for_texts(browser, "#node-problems-title", ["No node has a problem"])
    assert browser.run(top) == before


@at_each_width
def test_filter_finds_the_right_nodes_or_says_why_not(browser: Browser, server: Server, api: Http, width: int) -> None:
    set_fault(api, "generic-2", "stopped")
    advance(api, "20s")
    resize(browser, width)
    open_page(browser, server.url)
    for text, names in (("!ready", ["generic-2"]), ("app=blinky", [BUSY]), ("ready!=true", ["generic-2"])):
        browser.type("#filter", text)
        wait_for_texts(browser, "#nodes h3", names)
    browser.type("#filter", "pods>1")
    wait_for_text(browser, "#filter-note", 'does not understand "pods>1"')
    assert browser.run(FIND_OVERFLOW) == []
