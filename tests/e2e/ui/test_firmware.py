"""Test that a firmware update can be followed on the boards' cards, tiles and squares, and with the filter."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest

from tests.e2e.ui.helpers import (
    FIND_OVERFLOW,
    SETUPS,
    advance,
    item,
    open_page,
    resize,
    wait_for_text,
    wait_for_texts,
)
from tests.support.browser import Browser
from tests.support.firmware import stage_firmware
from tests.support.servers import running_server

# Workers are updated first, in the order of their names.
UNTOUCHED, UPDATED, BAD = "esp32-node-01", "esp32-node-02", "esp32-node-03"


def read_text(browser: Browser, selector: str) -> str:
    """A card that is out of sight has no `innerText`."""
    return str(browser.run("return document.querySelector(arguments[0]).textContent", selector))


@pytest.mark.parametrize(
    ("setup", "width", "old"), [("kube32", 1280, "0.0.0"), ("kube32", 390, "0.0.0"), ("0.2-strict", 320, "0.2.0")]
)
def test_boards_show_their_version_while_a_rollout_runs_and_fails(
    browser: Browser, tmp_path: Path, setup: str, width: int, old: str
) -> None:
    resize(browser, width)
    options = (*SETUPS[setup], "--nodes", "3", "--clock", "virtual")
    with running_server(tmp_path, *options) as server, closing(server.http()) as api:
        open_page(browser, server.url)
        browser.run("document.querySelector(arguments[0]).click()", f"[aria-label='Bad firmware {BAD}']")
        note = f"{item(f'node/{BAD}')} .actions p"
        browser.wait(f'document.querySelector("{note}").textContent')
        assert read_text(browser, note) == 'A node has one fault at a time, so another one replaces "bad-firmware".'
        digest = asyncio.run(stage_firmware(server.url, "v2"))
        api.post("/apis/kube32.io/v1/firmwarerollouts", {"metadata": {"name": "v2"}, "spec": {"sha256": digest}})
        advance(api, "2s")
        browser.type("#filter", "updating")
        wait_for_text(browser, "#shown", "1 of 3 nodes")
        assert read_text(browser, f"{item(f'node/{UPDATED}')} .badge") == "Ready, updating firmware (Downloading)"

        advance(api, "3m")
        open_page(browser, server.url)
        versions = [read_text(browser, f"{item(f'node/{name}')} .version") for name in (UNTOUCHED, UPDATED, BAD)]
        assert versions == [f"Firmware {old}", "Firmware v2", f"Firmware {old}"]
        assert read_text(browser, f"{item(f'node/{BAD}')} .badge") == "Ready, bad-firmware, firmware rolled back"
        assert browser.run(FIND_OVERFLOW) == []

        browser.click("#view [value=tiles]")
        wait_for_texts(browser, ".tile .version", [old, old, "v2"])
        for text, names in (("v2", [UPDATED]), ("rolled back", [BAD]), ("firmware!=v2", [BAD, UNTOUCHED])):
            browser.type("#filter", text)
            wait_for_texts(browser, ".tile h3", names)

        open_page(browser, server.url, query=f"view=map&color=firmware&selected=node/{BAD}")
        assert browser.texts("#legend li") == ["Rolled back or failed\n1", "Updating\n0", "v2\n1", f"{old}\n1"]
        assert f"firmware rolled back, generic, firmware {old}" in browser.text("#map-caption")
        assert f"Firmware\n{old}" in browser.text("#details-body")
        assert "was not confirmed and was rolled back" in browser.text("#details-body dl")


def test_linux_nodes_have_no_firmware(browser: Browser, tmp_path: Path) -> None:
    resize(browser, 390)
    with running_server(tmp_path, *SETUPS["kubernetes"]) as server:
        open_page(browser, server.url)
        assert read_text(browser, ".board .version") == ""
        assert browser.texts(".board [aria-label^=Bad]:not([hidden])") == []
