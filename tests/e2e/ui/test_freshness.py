"""Test that the dashboard is either live and right, or says that it is not."""

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from tests.e2e.ui.helpers import (
    DELAY_REQUESTS,
    advance,
    open_page,
    set_fault,
    wait_for_text,
    wait_for_texts,
    watched_node,
)
from tests.support.browser import Browser
from tests.support.fake_api import FakeApi
from tests.support.http import Http
from tests.support.objects import container, deployment, pod
from tests.support.ports import reserve_port
from tests.support.servers import Server, running_server
from tests.support.waiting import until

PODS = "/api/v1/namespaces/default/pods"
HOLD_REQUESTS = """
    const [pattern] = arguments;
    const realFetch = window.fetch;
    const released = new Promise((resolve) => { window.release = resolve; });
    window.fetch = async (url, options) => {
        const response = await realFetch(url, { ...options, signal: undefined });
        if (`${url} ${options.body}`.includes(pattern)) {
            window.isHolding = true;
            await released;
        }
        return response;
    };"""


def wait_for_connection(browser: Browser, status: str) -> None:
    browser.wait(f"document.body?.dataset.connection === '{status}'")


@contextmanager
def hidden(browser: Browser) -> Iterator[None]:
    browser.minimize_window()
    try:
        browser.wait("document.hidden")
        yield
    finally:
        browser.set_window_rect(0, 0, 1280, 900)
        browser.execute_cdp_cmd("Page.bringToFront", {})  # Or later tests would get no focus events.
        browser.wait("!document.hidden")


@contextmanager
def suspended(server: Server) -> Iterator[None]:
    os.kill(server.pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(server.pid, signal.SIGCONT)


def create_pods(server: Server, *names: str) -> None:
    with closing(server.http()) as api:
        for name in names:
            api.post(PODS, pod(name, spec={"nodeName": "esp32-node-01"}))


@pytest.mark.parametrize("clock", ["ticking", "virtual"])
def test_hidden_tab_shows_the_new_cluster_after_a_restart(browser: Browser, tmp_path: Path, clock: str) -> None:
    options = ("--port", str(reserve_port()), "--clock", clock, "--nodes", "1")
    (tmp_path / "second").mkdir()
    with ExitStack() as stack:
        with running_server(tmp_path, *options) as first:
            create_pods(first, "old")
            open_page(browser, first.url)
            wait_for_texts(browser, "#boards .pod", ["old"])
            stack.enter_context(hidden(browser))
        with running_server(tmp_path / "second", *options) as second:
            create_pods(second, "new-1", "new-2", "new-3")
            stack.close()
            wait_for_connection(browser, "live")
            assert browser.texts("#boards .pod") == ["new-1", "new-2", "new-3"]


def test_visible_tab_shows_the_new_cluster_after_a_restart_that_it_missed(browser: Browser, tmp_path: Path) -> None:
    options = ("--port", str(reserve_port()), "--clock", "virtual", "--nodes", "1")
    (tmp_path / "second").mkdir()
    with running_server(tmp_path, *options) as first:
        create_pods(first, "old")
        open_page(browser, first.url)
        wait_for_texts(browser, "#boards .pod", ["old"])
        browser.run(DELAY_REQUESTS)
    with running_server(tmp_path / "second", *options) as second:
        create_pods(second, "new-1", "new-2", "new-3")
        browser.run("release()")
        wait_for_texts(browser, "#boards .pod", ["new-1", "new-2", "new-3"])


def test_suspended_server_stops_the_clock_and_gets_no_late_click(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path) as server, closing(server.http()) as api:
        open_page(browser, server.url)
        with suspended(server):
            browser.click("[aria-label='Power off esp32-node-01']")
            wait_for_text(browser, "#problems", "Could not power off esp32-node-01: Nothing was changed.")
            wait_for_connection(browser, "lost")
            assert "does not answer" in browser.text("#outage")
            shown = browser.text("#now")
            browser.run("await new Promise((resolve) => setTimeout(resolve, 1500))")  # longer than the page's tick
            assert browser.text("#now") == shown
        wait_for_connection(browser, "live")
        assert "sim.kube32.io/fault" not in api.get("/api/v1/nodes/esp32-node-01")["metadata"].get("annotations", {})


def test_failing_list_of_jobs_is_named_and_does_not_hold_up_deployments(browser: Browser, fake: FakeApi) -> None:
    open_page(browser, fake.url)
    fake.responses["GET", "/apis/batch/v1/jobs"] = 500, {"message": "The disk is on fire."}
    wait_for_text(browser, "#connection", "Not up to date: jobs")
    assert browser.texts(".stale-note:not([hidden])") == ["Not up to date: jobs; retrying. The disk is on fire."]
    summary = {"verdict": {"tone": "good", "text": "Available", "headline": "1 of 1 replica ready", "superseded": []}}
    fake.responses["GET", "/apis/apps/v1/deployments"] = 200, {"items": [deployment("web", 1) | {"summary": summary}]}
    wait_for_text(browser, "#workloads", "web")
    del fake.responses["GET", "/apis/batch/v1/jobs"]
    wait_for_connection(browser, "live")
    assert browser.texts(".stale-note:not([hidden])") == []


def test_list_that_hangs_is_named(browser: Browser, fake: FakeApi) -> None:
    open_page(browser, fake.url)
    browser.run(HOLD_REQUESTS, "/services")
    wait_for_text(browser, "#connection", "Not up to date: services")


def test_watch_that_has_gone_silent_is_replaced(browser: Browser, fake: FakeApi) -> None:
    open_page(browser, fake.url)
    until(fake.watching, "the page watches")
    fake.objects["nodes"] = [watched_node("unannounced")]
    wait_for_text(browser, "#boards", "unannounced")


def test_list_whose_second_page_has_expired_is_loaded_whole(browser: Browser, fake: FakeApi) -> None:
    open_page(browser, fake.url)
    browser.run("""const realFetch = window.fetch;
        window.fetch = async (url, options) => {
            if (`${url}`.includes("continue=")) return Response.json({ message: "too old" }, { status: 410 });
            if (`${url}`.includes("/nodes?limit=500")) return Response.json({ items: [], metadata: { continue: "x" } });
            return realFetch(url, options);
        };""")
    fake.objects["nodes"] = [watched_node("whole")]
    fake.end("nodes")
    wait_for_text(browser, "#boards", "whole")


def test_tab_that_is_opened_hidden_makes_no_requests(browser: Browser, fake: FakeApi) -> None:
    with hidden(browser):
        browser.get(f"{fake.url}/ui/")
        wait_for_connection(browser, "paused")
        assert fake.requests == []
    wait_for_connection(browser, "live")


@contextmanager
def other_windows(browser: Browser, url: str, count: int) -> Iterator[None]:
    """Show the page in further windows, which all stay visible, and return to the first one."""
    first = browser.current_window_handle
    try:
        for _ in range(count):
            browser.switch_to.new_window("window")
            open_page(browser, url)
        browser.switch_to.window(first)
        assert not browser.run("return document.hidden")
        yield
    finally:
        for handle in set(browser.window_handles) - {first}:
            browser.switch_to.window(handle)
            browser.close()
        browser.switch_to.window(first)


def test_buttons_work_while_other_windows_show_the_page(page: Browser, ui_server: Server, api: Http) -> None:
    with other_windows(page, ui_server.url, 2):
        page.click("[aria-label='Flap linux-0']")
        try:
            wait_for_text(page, "#boards", "flapping")
        finally:
            set_fault(api, "linux-0", None)
        wait_for_connection(page, "live")


def test_window_watches_again_when_the_other_one_closes(browser: Browser, fake: FakeApi) -> None:
    open_page(browser, fake.url)
    with other_windows(browser, fake.url, 1):
        browser.run(HOLD_REQUESTS, "watch=true")
        fake.objects["nodes"] = [watched_node("polled")]
        wait_for_text(browser, "#boards", "polled")
        assert not browser.run("return window.isHolding")
    browser.wait("window.isHolding")


def test_selected_text_does_not_hold_back_the_details(page: Browser, api: Http) -> None:
    page.click("#boards [data-ref='node/esp32-s3-1']")
    wait_for_text(page, "#details-body", "Power off")
    page.run("getSelection().selectAllChildren(document.querySelector('#details-body dd'))")
    set_fault(api, "esp32-s3-1", "stopped")
    try:
        page.wait("!document.querySelector('#details-body [aria-label^=Restore]').disabled")
        assert page.text("#details-state") == "Powered off, not yet detected"
        assert page.run("return getSelection().toString()") == "esp32-s3"
    finally:
        set_fault(api, "esp32-s3-1", None)
        advance(api, "30s")


def test_selected_line_stays_selected_while_the_yaml_changes(page: Browser, api: Http) -> None:
    api.post(PODS, pod("lamp"))
    page.get(f"{page.current_url}?selected=pod/default/lamp&tab=yaml")
    wait_for_text(page, "#details-body", "name: lamp")
    page.run("""const line = [...document.querySelector("pre").childNodes].find((node) => node.data === "spec:\\n");
        getSelection().setBaseAndExtent(line, 0, line, 4);""")
    api("PATCH", f"{PODS}/lamp", {"metadata": {"labels": {"added": "above"}}})
    wait_for_text(page, "#details-body", "added: above")
    assert page.run("return getSelection().toString()") == "spec"


def test_log_follows_the_chosen_container_despite_a_selection(page: Browser, api: Http) -> None:
    containers = [container(name=name, command=["sh", "-c", f"echo I am {name}; sleep 999"]) for name in "ab"]
    annotations = {"kubectl.kubernetes.io/default-container": "b"}
    api.post(PODS, pod("two", annotations=annotations, spec={"nodeName": "linux-0", "containers": containers}))
    advance(api, "10s")
    page.get(f"{page.current_url}?selected=pod/default/two&tab=logs")
    wait_for_text(page, "#details-body", "I am b")
    page.run("getSelection().selectAllChildren(document.querySelector('pre'))")
    page.click("#log-source option")
    wait_for_text(page, "#details-body", "I am a")


def test_slow_preview_does_not_replace_a_later_one(page: Browser) -> None:
    page.run(HOLD_REQUESTS, "slow")
    page.type("#manifest", "slow")
    page.click("#preview-form button")
    page.wait("window.isHolding")
    page.type("#manifest", "# later")
    page.click("#preview-form button")
    wait_for_text(page, "#preview-status", "no objects found")
    page.run("release(); await fetch('../livez', {}); await new Promise(requestAnimationFrame)")
    assert page.text("#preview-status") == "no objects found"


def test_skip_shows_that_it_runs_and_its_buttons_wait(page: Browser) -> None:
    page.run(HOLD_REQUESTS, "/advance")
    page.click("[data-advance='1s']")
    page.wait("window.isHolding")
    page.wait("!document.querySelector('#progress').hidden")
    assert page.text("#progress-text").startswith("Advancing by 1s: ")
    assert page.texts("#advance button:enabled") == []
    page.run("release()")
    page.wait("!document.querySelector('#advance button:disabled')")
    assert page.focused() == "+1 s"
