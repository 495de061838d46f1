"""Test that links, clicks and errors leave the user where they expect to be."""

import pytest
from selenium.webdriver import ActionChains, Keys
from selenium.webdriver.common.by import By

from tests.e2e.ui.helpers import advance, open_page, set_fault, wait_for_text, wait_for_texts, watched_node
from tests.support.browser import Browser
from tests.support.fake_api import FakeApi
from tests.support.http import Http
from tests.support.servers import Server


def test_links_keep_the_view_and_only_totals_clear_the_filter(browser: Browser, ui_server: Server) -> None:
    browser.get(f"{ui_server.url}/ui?view=tiles")
    wait_for_text(browser, "#tiles", "linux-0")
    browser.type("#filter", "linux")
    link = "return document.querySelector(arguments[0]).search"
    assert browser.run(link, "[data-ref='node/linux-0']") == "?filter=linux&view=tiles&selected=node/linux-0"
    assert browser.run(link, "[data-only=pending-pods]") == "?only=pending-pods&view=tiles"


def test_back_restores_each_earlier_filter(page: Browser) -> None:
    page.type("#filter", "linux")
    page.click("#boards [data-ref='node/linux-0']")
    page.type("#filter", "psram")
    wait_for_text(page, "#boards", "psram8")
    page.click("#boards [data-ref='node/esp32-s3-psram8-0']")
    page.back()
    wait_for_text(page, "#details-title", "linux-0")
    page.back()
    wait_for_texts(page, "#boards h3", ["linux-0"])
    page.back()
    page.wait("document.querySelector('#details').hidden")
    page.back()
    wait_for_texts(page, "#shown", ["4 nodes"])


def test_namespace_that_does_not_exist_is_named(page: Browser) -> None:
    page.click("#namespace")
    page.wait("document.querySelector('#namespaces [value=kube-system]')")
    page.type("#namespace", "devv")
    page.press(Keys.ENTER)
    wait_for_text(page, "#no-namespace", "There is no namespace devv.")
    page.back()
    page.wait("document.body?.dataset.connection === 'live' && !document.querySelector('#no-namespace').innerText")


def test_double_click_on_the_map_opens_the_node_of_its_first_click(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node(f"n{number}") for number in range(500)]
    open_page(browser, fake.url)
    cell = browser.find_element(By.CSS_SELECTOR, "#map [data-name=n200]")
    ActionChains(browser).click(cell).pause(0.1).click().perform()  # The map moves in the next frame.
    assert browser.text("#details-title") == "n200"


def test_focus_stays_in_the_card_after_its_button_is_used(page: Browser, api: Http) -> None:
    page.run("document.querySelector('[aria-label=\"Disconnect linux-0\"]').focus()")
    page.press(Keys.ENTER)
    try:
        wait_for_text(page, "#boards", "Disconnected")
        assert page.focused() == "linux-0"
    finally:
        set_fault(api, "linux-0", None)
        advance(api, "30s")


@pytest.mark.usefixtures("phone")
def test_error_is_in_sight_on_a_phone(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node(name) for name in "abcdef"]
    fake.responses["PATCH", "/api/v1/nodes/f"] = 403, {"message": "not for you"}
    open_page(browser, fake.url)
    browser.click("[aria-label='Power off f']")
    wait_for_text(browser, "#problems", "Could not power off f: not for you. Sign in as a user who may")
    box = browser.run("return document.querySelector('#problems').getBoundingClientRect().toJSON()")
    assert browser.run("return scrollY") > 0
    assert 0 <= box["top"] < box["bottom"] <= 800


def test_forbidden_details_say_what_to_do(browser: Browser, fake: FakeApi) -> None:
    fake.responses["GET", "/api/v1/nodes/a"] = 403, {"message": "not for you"}
    browser.get(f"{fake.url}/ui/?selected=node/a")
    wait_for_text(browser, "#details-body", "not for you. Sign in as a user who may")
