"""Test at three widths that the worst node comes first, that a fault moves no node, and that the filter is right."""

from collections.abc import Iterator
from contextlib import closing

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
from tests.support.objects import container, pod
from tests.support.servers import Server, running_server

EMPTY = [f"generic-{number}" for number in range(1, 7)]
BUSY = "generic-9"
MEASURE_NODES = """
    await new Promise(requestAnimationFrame);
    const links = document.querySelectorAll(":is(#tiles h3, #map) > a");
    return [...links].map((link) => [link.dataset.ref, link.offsetLeft, link.getBoundingClientRect().top]);"""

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
@pytest.mark.parametrize("view", ["tiles", "map"])
def test_faults_move_no_node(browser: Browser, server: Server, api: Http, width: int, view: str) -> None:
    resize(browser, width)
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
