"""Shared browser and server fixtures for the web UI tests."""

from collections.abc import Iterator

import pytest

from tests.e2e.ui.helpers import open_page, resize
from tests.e2e.ui.module_proxy import Modules, running_modules
from tests.support.browser import Browser, start_browser
from tests.support.fake_api import FakeApi, fake_api
from tests.support.http import Http
from tests.support.servers import Server, running_server

CLEAR_STORAGE = "sessionStorage.clear(); localStorage.clear();"
MANUAL_TIMERS = """{
    const timers = new Map();
    let lastId = 0;  // Negative IDs cannot collide with those of setInterval.
    window.setTimeout = (callback, delay = 0) => {
        timers.set(--lastId, { callback, delay });
        return lastId;
    };
    window.clearTimeout = (id) => timers.delete(id);
    window.fireTimers = (maxDelay) => {
        for (const [id, { callback, delay }] of [...timers]) if (delay <= maxDelay && timers.delete(id)) callback();
    };
}"""


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark every test that needs the browser as `slow`."""
    if "window" in getattr(item, "fixturenames", ()):
        item.add_marker(pytest.mark.slow)


@pytest.fixture(scope="package")  # Otherwise the idle browser would use CPU until the last unit test ends.
def window() -> Iterator[Browser]:
    with start_browser() as running:
        yield running


@pytest.fixture
def browser(window: Browser) -> Iterator[Browser]:
    """Yield the browser, then reset it and fail if its console has messages."""
    window.drain_console()
    yield window
    messages = window.drain_console()
    window.emulate()
    window.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    window.execute_cdp_cmd("Emulation.setTouchEmulationEnabled", {"enabled": False})
    if window.current_url.startswith("http"):
        window.run(CLEAR_STORAGE)
    window.get("about:blank")
    assert not messages


@pytest.fixture(scope="package")
def ui_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Yield a shared server with three boards and a Linux node on a virtual clock."""
    nodes = "esp32-s3=2,esp32-s3-psram8=1,linux=1"
    with running_server(tmp_path_factory.mktemp("ui"), "--nodes", nodes, "--clock", "virtual") as server:
        yield server


@pytest.fixture
def api(ui_server: Server) -> Iterator[Http]:
    """Yield a client for the shared server, and delete its pods afterward."""
    client = ui_server.http()
    yield client
    client("DELETE", "/api/v1/namespaces/default/pods?gracePeriodSeconds=0")
    client.close()


@pytest.fixture
def page(browser: Browser, ui_server: Server) -> Browser:
    """Open the UI of the shared server."""
    open_page(browser, ui_server.url)
    browser.wait("document.querySelector('#now').dateTime !== ''", "the clock controls are shown")
    return browser


@pytest.fixture
def phone(browser: Browser) -> None:
    """Give the browser a phone's screen."""
    resize(browser, 360, 800)


@pytest.fixture
def manual_timers(browser: Browser) -> Iterator[None]:
    """Make `setTimeout` callbacks run only when the test calls `fireTimers(maxDelay)` in the page."""
    script = browser.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": MANUAL_TIMERS})
    yield
    browser.execute_cdp_cmd("Page.removeScriptToEvaluateOnNewDocument", script)


@pytest.fixture
def fake() -> Iterator[FakeApi]:
    with fake_api() as running:
        review = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
        running.responses["POST", review] = 201, {"status": {"allowed": True}}
        yield running


@pytest.fixture(scope="module")
def modules() -> Iterator[Modules]:
    with running_modules() as running:
        yield running
