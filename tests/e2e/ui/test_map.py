"""Browser tests for the node map and the detail view in clusters of 2, 60 and 500 nodes."""

from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from selenium.webdriver import Keys

from tests.e2e.ui.helpers import advance, find_violations, open_page, open_tab, set_fault, wait_for_text, watched_node
from tests.support.browser import Browser
from tests.support.fake_api import FakeApi
from tests.support.objects import pod, with_kind
from tests.support.servers import running_server

MAP_NAMES = "[...document.querySelectorAll('#map a')].map((cell) => cell.dataset.name)"


@dataclass(frozen=True)
class SizedCluster:
    """A cluster whose last node has failed, and whose first node runs the pod `lamp`."""

    url: str
    size: int
    first: str
    failed: str


@pytest.fixture(scope="module", params=[2, 60, 500])
def sized(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[SizedCluster]:
    size = request.param
    with running_server(tmp_path_factory.mktemp("map"), "--nodes", f"esp32-s3={size}", "--clock", "virtual") as server:
        cluster = SizedCluster(server.url, size, first="esp32-s3-0", failed=f"esp32-s3-{size - 1}")
        api = server.http()
        annotations = {"sim.kube32.io/log": "lamp is on"}
        lamp = pod("lamp", requests={"memory": "200Ki"}, spec={"nodeName": cluster.first}, annotations=annotations)
        api.post("/api/v1/namespaces/default/pods", lamp)
        set_fault(api, cluster.failed, "stopped")
        advance(api, "45s")
        api.close()
        yield cluster


def test_map_of_whole_cluster_fits_on_one_screen_with_problems_first(browser: Browser, sized: SizedCluster) -> None:
    open_page(browser, sized.url)
    assert browser.text("#node-types") == f"{sized.size} ESP32 boards (esp32-s3)"
    wait_for_text(browser, "#server-profile", "kube32")
    fits = "document.querySelector('#nodes').getBoundingClientRect().bottom <= innerHeight"
    if sized.size == 2:
        assert browser.run(f"return {fits}")
        assert browser.texts("#boards h3") == [sized.first, sized.failed]
    if sized.size <= 60:
        assert len(browser.texts("#nodes h3")) == sized.size
        open_page(browser, sized.url, query="view=map")
    wait_for_text(browser, "#node-problems", "Lease renewed 45s ago")
    browser.wait(fits)
    assert browser.texts("#boards h3") == []
    names = browser.run(f"return {MAP_NAMES}")
    assert len(names) == sized.size
    assert (names[0], names[-1]) == (sized.first, sized.failed)
    assert browser.texts("#node-problems :is(a, .badge)") == [sized.failed, "Unreachable, powered off"]
    assert browser.texts("#legend strong") == ["1", "0", "1", str(sized.size - 2)]
    browser.click("#color [value=usage]")
    browser.wait("document.querySelector('#map a').dataset.shade === 'usage-3'")
    assert browser.run("return document.querySelector('#map a:last-child').dataset.shade") == "bad"
    assert "color=usage" in browser.current_url


def test_node_and_its_pod_open_their_details(browser: Browser, sized: SizedCluster) -> None:
    open_page(browser, sized.url)
    wait_for_text(browser, "#nodes", "Lease renewed 45s ago")
    browser.click(f"#nodes a[data-ref='node/{sized.failed}']")
    wait_for_text(browser, "#details-state", "Unreachable, powered off")
    wait_for_text(browser, "#details-body", "node.kubernetes.io/unreachable:NoExecute")
    open_tab(browser, "events", "NodeNotReady")
    open_tab(browser, "yaml", "kind: Node")
    open_tab(browser, "why", "LeaseExpired")
    browser.click(f"#nodes a[data-ref='node/{sized.first}']")
    open_tab(browser, "logs", "lamp is on")
    open_tab(browser, "status", "lamp")
    browser.click("#details-body a[data-ref='pod/default/lamp']")
    wait_for_text(browser, "#details-state", "Running, 1/1 ready")
    assert browser.current_url.endswith("/ui/?selected=pod/default/lamp")


def test_map_is_one_tab_stop_and_opens_by_keyboard(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node(f"n{number}") for number in range(500)]
    open_page(browser, fake.url)
    browser.run("document.querySelector('#color').focus()")
    browser.press(Keys.TAB)
    browser.press(Keys.RIGHT)
    assert browser.focused().startswith("n1: Ready, esp32, 0 pods")
    assert browser.text("#map-caption") == browser.focused()
    left = "return document.activeElement.offsetLeft"
    column = browser.run(left)
    browser.press(Keys.DOWN)
    assert browser.run(left) == column
    assert not browser.focused().startswith("n1:")
    browser.press(Keys.END)
    assert browser.run("return document.querySelectorAll('#map [tabindex=\"0\"]').length") == 1
    browser.press(Keys.ENTER)
    assert browser.focused() == "n499"
    browser.press(Keys.ESCAPE)
    assert browser.focused().startswith("n499: Ready")
    fake.send("nodes", "MODIFIED", watched_node("n499", 11, spec={"unschedulable": True}))
    wait_for_text(browser, "#node-problems", "n499")
    assert browser.run(f"return {MAP_NAMES}.at(-1)") == "n499"
    assert browser.focused().startswith("n499: Ready, cordoned")


def test_click_leaves_the_map_in_place_and_marks_only_its_node(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node(f"n{number}") for number in range(200)]
    open_page(browser, fake.url)
    measure = "return document.querySelector('#map [data-name=n150]').getBoundingClientRect().toJSON()"
    before = browser.run(measure)
    browser.click("#map [data-name=n150]")
    browser.wait("document.querySelector('#map [aria-current]')")
    assert browser.run(measure) == before
    assert browser.run(f"return {MAP_NAMES.replace('#map a', '#map :is(:hover, [aria-current])')}") == ["n150"]
    assert browser.text("#map-caption").startswith("n150: ")


def test_filter_is_kept_in_url_and_few_matches_become_cards(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node(f"n{number}") for number in range(60)]
    open_page(browser, fake.url, query="only=nonsense&view=nonsense&color=nonsense&tab=nonsense")
    assert len(browser.texts(".tile")) == 60
    open_page(browser, fake.url)
    browser.type("#filter", "n59")
    assert browser.current_url.endswith("/ui/?filter=n59")
    browser.refresh()
    wait_for_text(browser, "#shown", "1 of 60 nodes")
    assert browser.texts("#boards h3") == ["n59"]


@pytest.mark.parametrize("theme", ["light", "dark"])
def test_axe_reports_no_violations_in_map_and_details(browser: Browser, fake: FakeApi, theme: str) -> None:
    cordoned = watched_node("cordoned", spec={"unschedulable": True})
    fake.objects["nodes"] = [cordoned, *(watched_node(f"n{number}") for number in range(20))]
    fake.responses["GET", "/api/v1/nodes/cordoned"] = 200, with_kind("Node", cordoned)
    browser.emulate(prefers_color_scheme=theme, prefers_reduced_motion="reduce")
    open_page(browser, fake.url, query="view=map&selected=node/cordoned")
    wait_for_text(browser, "#details-body", "Power off")
    assert find_violations(browser) == {}
