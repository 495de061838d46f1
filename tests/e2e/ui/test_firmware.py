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
    set_fault,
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
        note = f"{item(f'node/{BAD}')} .fault-note"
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
        wait_for_texts(browser, ".tile .version", [old, "v2", old])
        for text, names in (("v2", [UPDATED]), ("rolled back", [BAD]), ("firmware!=v2", [UNTOUCHED, BAD])):
            browser.type("#filter", text)
            wait_for_texts(browser, ".tile h3", names)

        open_page(browser, server.url, query=f"view=map&color=firmware&selected=node/{BAD}")
        assert browser.texts("#legend li") == ["Rolled back or failed\n1", "Updating\n0", "v2\n1", f"{old}\n1"]
        assert f"firmware rolled back, generic, firmware {old}" in browser.text("#map-caption")
        assert f"Firmware\n{old}" in browser.text("#details-body")
        assert "was not confirmed and was rolled back" in browser.text("#details-body dl")


@pytest.mark.parametrize("setup", ["kube32", "0.2-strict"])
def test_board_that_never_answers_has_timed_out(browser: Browser, tmp_path: Path, setup: str) -> None:
    with running_server(tmp_path, *SETUPS[setup], "--clock", "virtual") as server, closing(server.http()) as api:
        digest = asyncio.run(stage_firmware(server.url, "v2"))
        api.post("/apis/kube32.io/v1/firmwarerollouts", {"metadata": {"name": "v2"}, "spec": {"sha256": digest}})
        advance(api, "2s")
        set_fault(api, UPDATED, "stopped")
        advance(api, "20m")
        open_page(browser, server.url, query="filter=failed")
        wait_for_texts(browser, "#boards .badge", ["Unreachable, powered off, firmware update timed out"])


def test_canary_is_shown_as_paused_and_as_blocked(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, *SETUPS["0.2-strict"], "--clock", "virtual") as server, closing(server.http()) as api:
        digest = asyncio.run(stage_firmware(server.url, "v2"))
        spec = {"sha256": digest, "paused": True, "nodeSelector": {"kubernetes.io/hostname": UPDATED}}
        api.post("/apis/kube32.io/v1/firmwarerollouts", {"metadata": {"name": "v2"}, "spec": spec})
        set_fault(api, UPDATED, "stopped")
        advance(api, "1m")
        open_page(browser, server.url)
        wait_for_texts(browser, "#firmware p", ["v2 · Paused: paused before the next node"])
        api("PATCH", "/apis/kube32.io/v1/firmwarerollouts/v2", {"spec": {"paused": False}})
        wait_for_texts(browser, "#firmware p", [f"v2 · Blocked: waiting for node {UPDATED} to be Ready"])
        browser.click("#firmware a")
        wait_for_text(browser, "#details-body", f"kubernetes.io/hostname={UPDATED}")


def test_linux_nodes_have_no_firmware(browser: Browser, tmp_path: Path) -> None:
    resize(browser, 390)
    with running_server(tmp_path, *SETUPS["kubernetes"]) as server:
        open_page(browser, server.url)
        assert read_text(browser, ".board .version") == ""
        assert browser.texts(".board [aria-label^=Bad]:not([hidden])") == []
