"""Test that the dashboard's answers are in sight, are about what the user sees now, and agree with each other."""

import json
from contextlib import closing
from pathlib import Path

import pytest
from selenium.webdriver import Keys

from tests.e2e.ui.helpers import advance, open_page, open_tab, renew_lease, resize, wait_for_text
from tests.support.browser import Browser
from tests.support.http import Http
from tests.support.objects import node, pod, service, with_kind
from tests.support.servers import Server, running_server

CORE = "/api/v1/namespaces/default"
IS_CUT_OFF = "const e = document.querySelector(arguments[0]); return e.scrollWidth > e.clientWidth"


def test_preview_comes_into_view_and_is_marked_as_old_when_its_manifest_changes(page: Browser) -> None:
    resize(page, 1280, 500)
    page.type("#manifest", json.dumps(with_kind("Pod", pod("a"))))
    page.run("document.querySelector('#preview-form button').scrollIntoView({block: 'end'})")
    page.click("#preview-form button")
    wait_for_text(page, "#preview-status", "Yes: ")
    assert page.run("return document.querySelector('#preview-status').getBoundingClientRect().bottom") <= 500
    color = "return getComputedStyle(document.querySelector('#preview-status')).color"
    green = page.run(color)
    assert page.texts("#preview-old:not([hidden])") == []
    page.type("#manifest", "kind: Pod")
    assert page.texts("#preview-old:not([hidden])") == ["The form has changed since this answer."]
    assert page.run(color) != green


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
def test_preview_shows_whole_results_on_a_phone(page: Browser, profile: str) -> None:
    resize(page, 320)
    page.type("#manifest", json.dumps(with_kind("Pod", pod("a", requests={"memory": "1Gi"}))))
    page.click(f"#profile [value={profile}]")
    page.click("#preview-form button")
    page.wait("document.querySelector('.placement')")
    page.run("document.querySelector('.placement').open = true")
    assert "Insufficient memory" in page.text(".placement tbody")
    assert not page.run(IS_CUT_OFF, ".placement")


def test_preview_lists_the_chosen_node_first(page: Browser) -> None:
    page.type("#manifest", json.dumps(with_kind("Pod", pod("a"))))
    page.click("#preview-form button")
    wait_for_text(page, ".placement summary", "a → linux-0")
    page.click(".placement summary")
    assert page.text(".placement tbody th") == "linux-0"


def test_why_shows_a_colored_log_as_the_logs_tab_does(page: Browser, api: Http) -> None:
    log = "\x1b[0;31m10%\r99% C:\\rules\x1b[0m"
    annotations = {"sim.kube32.io/run-seconds": "1", "sim.kube32.io/exit-code": "3", "sim.kube32.io/log": log}
    api.post(f"{CORE}/pods", pod("colors", annotations=annotations, spec={"restartPolicy": "Never"}))
    advance(api, "20s")
    page.get(f"{page.current_url}?selected=pod/default/colors&tab=logs")
    wait_for_text(page, "#details-body", "99% C:\\rules")
    open_tab(page, "why", "exited with code 3")
    assert page.text("#details-body pre") == "99% C:\\rules"


def test_endpoint_without_the_named_port_is_not_called_ready(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, "--profile=kubernetes", "--clock=virtual") as server, closing(server.http()) as api:
        api.post(f"{CORE}/pods", pod("web", labels={"app": "web"}))
        api.post(f"{CORE}/services", service("named", {"app": "web"}, ports=[{"port": 80, "targetPort": "http"}]))
        api.post(f"{CORE}/services", service("numbered", {"app": "web"}))
        advance(api, "20s")
        for name, ready in (("named", "No: the pod has no port named http"), ("numbered", "Yes")):
            open_page(browser, server.url, query=f"selected=service/default/{name}")
            assert browser.text("#details-body td:nth-child(3)") == ready


def test_advance_says_why_the_node_of_a_script_has_failed(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, "--clock=virtual") as server, closing(server.http()) as api:
        api.post("/api/v1/nodes", node("desk"))
        renew_lease(api, "desk")
        open_page(browser, server.url)
        browser.click("[data-advance='1m']")
        wait_for_text(browser, "#warnings", "Warning: node desk failed because")
        browser.click("#warnings button")
        assert browser.text("#warnings") == ""


def test_namespace_called_all_leads_back_to_all_namespaces(page: Browser) -> None:
    page.type("#namespace", "all")
    page.press(Keys.ENTER)
    wait_for_text(page, "#no-namespace", "Clear the field to see all namespaces.")


@pytest.mark.parametrize(("query", "ids"), [("", ["filter", "only", "view"]), ("view=map", ["only", "view", "color"])])
def test_no_menu_has_a_line_to_itself_at_1024_pixels(
    browser: Browser, ui_server: Server, query: str, ids: list[str]
) -> None:
    resize(browser, 1024)
    open_page(browser, ui_server.url, query=query)
    tops = browser.run("return arguments[0].map((id) => document.getElementById(id).offsetTop)", ids)
    assert max(tops) - min(tops) < 10


def test_tabs_and_namespace_field_fit_on_a_line_at_320_pixels(browser: Browser, ui_server: Server) -> None:
    resize(browser, 320, mobile=True)
    open_page(browser, ui_server.url, query="selected=node/linux-0")
    tops = browser.run("return [...document.querySelectorAll('#tabs button')].map((tab) => tab.offsetTop)")
    assert len(set(tops)) == 1
    assert not browser.run(IS_CUT_OFF, ".cluster")
