"""Test by touch that a fault button stays under the finger, wherever the user has scrolled it to."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.e2e.ui.helpers import SETUPS, open_page, resize, set_fault
from tests.support.browser import Browser
from tests.support.servers import running_server

HEIGHT = 667
TOLERANCE = 40  # A stroke scrolls a little less than the finger moves.
TWO_FRAMES = "await new Promise(requestAnimationFrame); await new Promise(requestAnimationFrame);"
MEASURE = "return document.querySelector(arguments[0]).getBoundingClientRect().toJSON()"
# A message that is sent in an animation frame arrives just after that frame has been painted.
RECORD_TOPS = """
    const button = document.querySelector(arguments[0]);
    const tops = (window.tops = [button.getBoundingClientRect().top]);
    const channel = new MessageChannel();
    channel.port1.onmessage = () => {
        tops.push(button.getBoundingClientRect().top);
        if (window.tops === tops) requestAnimationFrame(() => channel.port2.postMessage(0));
    };
    channel.port2.postMessage(0);"""


def touch(browser: Browser, kind: str, *points: tuple[float, float], seconds_ago: float = 0) -> None:
    event = {"type": f"touch{kind}", "touchPoints": [{"x": x, "y": y} for x, y in points]}
    timestamp = browser.run("return Date.now() / 1000") - seconds_ago
    browser.execute_cdp_cmd("Input.dispatchTouchEvent", {**event, "timestamp": timestamp})


def drag_to(browser: Browser, selector: str, top: int) -> None:
    """Scroll an element to about `top` with a finger, which rests after each stroke so that no fling follows."""
    while abs(distance := browser.run(TWO_FRAMES + MEASURE, selector)["top"] - top) > TOLERANCE:
        before = browser.run("return scrollY")
        start = HEIGHT - 20 if distance > 0 else 70
        end = min(max(start - distance, 70), HEIGHT - 20)
        touch(browser, "Start", (5, start), seconds_ago=0.9)
        touch(browser, "Move", (5, (start + end) / 2), seconds_ago=0.6)
        touch(browser, "Move", (5, end), seconds_ago=0.3)
        touch(browser, "End")
        if browser.run(TWO_FRAMES + "return scrollY") == before:
            return  # The page ends here.


def tap_and_measure_shift(browser: Browser, button: str, outcome: str) -> float:
    """Tap a button, wait for an expression to hold, and return how far the button has moved in any frame."""
    box = browser.run(MEASURE, button)
    browser.run(RECORD_TOPS, button)
    touch(browser, "Start", (box["x"] + box["width"] / 2, box["y"] + box["height"] / 2))
    touch(browser, "End")
    browser.wait(outcome)
    tops = browser.run(TWO_FRAMES + "const seen = window.tops; window.tops = null; return seen")
    return max(tops) - min(tops)


@pytest.mark.parametrize(("setup", "width"), [("kubernetes", 320), ("0.2-strict", 390), ("kube32", 1280)])
def test_button_stays_under_the_finger(browser: Browser, tmp_path: Path, setup: str, width: int) -> None:
    resize(browser, width, HEIGHT, mobile=True)
    browser.execute_cdp_cmd("Emulation.setTouchEmulationEnabled", {"enabled": True})
    options = (*SETUPS[setup], "--nodes", "6", "--clock", "virtual")
    with running_server(tmp_path, *options) as server, closing(server.http()) as api:
        names = [node["metadata"]["name"] for node in api.get("/api/v1/nodes")["items"]]
        open_page(browser, server.url)
        countdowns = "document.querySelectorAll('#boards .heartbeat:not(:empty)').length"
        shifts = {}
        for index, top in ((1, 330), (2, 520), (3, 200), (5, 110), (0, 300), (4, 450)):
            name = names[index]
            power_off, restore = (f"[aria-label='{text} {name}']" for text in ("Power off", "Restore"))
            drag_to(browser, power_off, top)
            shifts[f"off at {top}"] = tap_and_measure_shift(browser, power_off, f"{countdowns} === 1")
            drag_to(browser, restore, top)
            shifts[f"restore at {top}"] = tap_and_measure_shift(browser, restore, f"{countdowns} === 0")
        # A second tap hits a disabled button, which gets no click. Then someone else makes the first card grow.
        tap_and_measure_shift(browser, restore, "true")
        before = browser.run(MEASURE, restore)["top"]
        set_fault(api, names[0], "partitioned")
        browser.wait(f"{countdowns} === 1")
        shifts["another node"] = abs(browser.run(TWO_FRAMES + MEASURE, restore)["top"] - before)
        assert browser.run("return scrollY") > 0
        assert {tap: shift for tap, shift in shifts.items() if shift > 1.5} == {}
        assert browser.run(MEASURE, restore)["height"] >= 44
        annotations = [node["metadata"].get("annotations", {}) for node in api.get("/api/v1/nodes")["items"]]
        assert [each.get("sim.kube32.io/fault") for each in annotations] == ["partitioned", *[None] * 5]
