"""Browser tests for the detail view and the list of workloads."""

from pathlib import Path
from urllib.parse import quote, urlencode

from selenium.webdriver import Keys

from tests.e2e.ui.helpers import XSS, advance, open_page, open_tab, set_fault, wait_for_text
from tests.support.browser import Browser
from tests.support.fake_api import FakeApi
from tests.support.http import Http
from tests.support.objects import deployment, pod, with_kind, workload
from tests.support.servers import running_server

PODS = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


def test_pod_shows_status_events_logs_yaml_and_why(page: Browser, api: Http) -> None:
    api.post(PODS, pod("talker", requests={"memory": "8Ki"}, annotations={"sim.kube32.io/log": XSS}))
    advance(api, "10s")
    wait_for_text(page, "#boards", "talker")
    page.click("#boards a[data-ref='pod/default/talker']")
    wait_for_text(page, "#details-body", "memory 8Ki")
    open_tab(page, "events", "Scheduled")
    open_tab(page, "logs", XSS)
    assert page.run("return document.querySelectorAll('main img, main script').length") == 0
    open_tab(page, "yaml", "  name: talker\n")
    assert "managedFields" not in page.text("#details-body")
    assert "f:" not in page.text("#details-body")
    open_tab(page, "why", "bound to")
    page.refresh()
    wait_for_text(page, "#details-body", "bound to")
    api("DELETE", f"{PODS}/talker?gracePeriodSeconds=0")
    wait_for_text(page, "#details-body", "deleted; last bound to")
    open_tab(page, "status", "This Pod does not exist")


def test_why_tab_shows_the_exit_code_and_log_of_a_failed_container(page: Browser, api: Http) -> None:
    annotations = {"sim.kube32.io/run-seconds": "1", "sim.kube32.io/exit-code": "3", "sim.kube32.io/log": XSS}
    api.post(PODS, pod("crasher", requests={"memory": "8Ki"}, annotations=annotations))
    advance(api, "20s")
    wait_for_text(page, "#boards", "crasher")
    page.click("#boards a[data-ref='pod/default/crasher']")
    wait_for_text(page, "#details-body", "memory 8Ki")
    open_tab(page, "why", "exited with code 3")
    assert page.text("#details-body pre") == XSS


def test_keyboard_and_history_navigate_details(page: Browser) -> None:
    page.run("document.querySelector('#boards a').focus()")
    page.press(Keys.ENTER)
    page.press(Keys.TAB)
    assert page.focused() == "Close"
    page.press(Keys.TAB)
    page.press(Keys.LEFT)
    assert page.focused() == "Why"
    assert page.current_url.endswith("?selected=node/esp32-s3-0&tab=why")
    page.back()
    page.wait("document.querySelector('#details').hidden")
    assert page.focused() == "esp32-s3-0"
    page.forward()
    page.wait(
        "document.querySelector('#tab-why').ariaSelected === 'true' && !document.querySelector('#details').hidden"
    )


def test_workload_shows_rollout_progress_and_its_pods(page: Browser, api: Http) -> None:
    api.post(DEPLOYMENTS, deployment("web", 2))
    try:
        wait_for_text(page, "#workloads", "0 of 2")
        advance(api, "30s")
        wait_for_text(page, "#workloads", "Deployment · Available")
        assert page.text("#workloads .amount") == "2 of 2 replicas ready, 2 up to date"
        page.click("#workloads a")
        page.wait("document.querySelectorAll('#details-body .pods a').length === 2")
        page.click("#details-body .pods a")
        wait_for_text(page, "#details-body", "Deployment web")
    finally:
        api("DELETE", f"{DEPLOYMENTS}/web")


def test_workload_mentions_its_pods_on_unreachable_nodes(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, "--clock", "virtual") as server:
        api = server.http()
        api.post("/apis/apps/v1/namespaces/default/daemonsets", workload("agent"))
        advance(api, "5s")
        set_fault(api, "esp32-node-02", "stopped")
        advance(api, "20s")
        open_page(browser, server.url)
        wait_for_text(browser, "#workloads", "Available, but 1 on an unreachable node")
        browser.click("#workloads a")
        wait_for_text(browser, "#details-state", "Available, but 1 on an unreachable node")
        api.close()


def test_pod_larger_than_any_board_gets_hint(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, "--clock", "virtual") as server:
        api = server.http()
        api.post(PODS, pod("nginx", requests={"memory": "128Mi"}))
        open_page(browser, server.url)
        wait_for_text(browser, "#hints", "more than any board has")
        browser.click("#waiting a")
        wait_for_text(browser, "#details-body", "more than any board has")
        api("DELETE", f"{PODS}/nginx")
        browser.wait("document.querySelector('#hints').childElementCount === 0")
        api.close()


def test_details_do_not_render_server_data_as_html(browser: Browser, fake: FakeApi) -> None:
    state = {"waiting": {"reason": XSS, "message": XSS}}
    status = {"conditions": [{"type": XSS, "status": XSS}], "containerStatuses": [{"name": XSS, "state": state}]}
    spec = {"nodeName": XSS, "containers": [{"name": XSS, "image": XSS}]}
    path = f"{PODS}/" + quote(XSS, safe="'()")  # as encodeURIComponent does
    fake.responses["GET", path] = (
        200,
        with_kind("Pod", pod(XSS, namespace="default", labels={XSS: XSS}, spec=spec, status=status)),
    )
    cause = {"reason": XSS, "message": XSS, "actor": XSS, "about": {"kind": "Node", "name": XSS}}
    explanation = {"summary": XSS, "hints": [XSS], "causes": [cause], "notes": [XSS]}
    fake.responses["POST", "/apis/sim.kube32.io/v1alpha1/explanations"] = 200, {"status": explanation}
    open_page(browser, fake.url, query=urlencode({"selected": f"pod/default/{XSS}", "filter": XSS}))
    assert browser.text("#details-title") == XSS
    for tab, text in (("status", f"Waiting: {XSS}"), ("why", f"by {XSS}")):
        open_tab(browser, tab, text)
        assert browser.run("return document.querySelectorAll('main img, main script').length") == 0
    assert browser.run("return window.hurt ?? 0") == 0


def test_selection_in_url_cannot_request_other_paths(browser: Browser, fake: FakeApi) -> None:
    for selected in ("pod/../secrets", "node/..", "secret/default/token", "pod/default", "constructor/x"):
        open_page(browser, fake.url, query=f"selected={selected}")
        assert browser.run("return document.querySelector('#details').hidden"), selected


def test_ticking_clock_moves_and_can_be_advanced(browser: Browser, tmp_path: Path) -> None:
    options = ("--clock", "ticking", "--clock-speed", "2", "--start-time", "2030-01-01T00:00:00Z")
    with running_server(tmp_path, *options) as server:
        open_page(browser, server.url)
        wait_for_text(browser, "#mode", "ticking clock at 2x speed")
        shown = browser.text("#now")
        assert shown.startswith("2030-01-01 00:")
        browser.wait(f"document.querySelector('#now').innerText > '{shown}'")
        browser.type("#advance-by", "1h")
        browser.press(Keys.ENTER)
        wait_for_text(browser, "#now", "2030-01-01 01:")
