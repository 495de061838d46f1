"""Accessibility tests for the web UI."""

import itertools
import re
from pathlib import Path

import pytest
from selenium.webdriver import Keys

from kube32_sim.apiserver import ui
from tests.e2e.ui.helpers import find_violations, open_page, watched_node
from tests.support import programs
from tests.support.browser import Browser
from tests.support.fake_api import FakeApi
from tests.support.http import Http
from tests.support.objects import pod

COLORS = (ui.STATIC_DIR / "colors.css").read_text(encoding="utf-8")
TEXT_COLORS = ("text", "soft", "accent", "good", "waiting", "bad")
# meaningful non-text elements
SHAPE_COLORS = ("edge", "bar", "bar-full", "good", "waiting", "bad", "done", "focus", "map-bad", "map-degraded")


@pytest.mark.parametrize("theme", ["light", "dark"])
def test_axe_reports_no_violations(page: Browser, api: Http, theme: str) -> None:
    api.post("/api/v1/namespaces/default/pods", pod("vast", requests={"memory": "100Gi"}))
    page.emulate(prefers_color_scheme=theme, prefers_reduced_motion="reduce")
    page.wait("document.querySelector('#waiting').innerText.includes('vast')")
    assert find_violations(page) == {}


def theme_colors() -> dict[str, tuple[str, str]]:
    return {name: (light, dark) for name, light, dark in re.findall(r"--([\w-]+): light-dark\((\S+), (\S+)\)", COLORS)}


def luminance(color: str) -> float:
    """Return the WCAG 2 relative luminance of a #rrggbb color."""
    channels = [int(color[offset : offset + 2], 16) / 255 for offset in (1, 3, 5)]
    red, green, blue = (c / 12.92 if c <= 0.04045 else ((c + 0.055) / 1.055) ** 2.4 for c in channels)
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue


def contrast(first: str, second: str) -> float:
    brighter, darker = sorted((luminance(first), luminance(second)), reverse=True)
    return (brighter + 0.05) / (darker + 0.05)


@pytest.mark.parametrize("theme", [0, 1], ids=["light", "dark"])
def test_colors_meet_wcag_contrast_ratios(theme: int) -> None:
    colors = {name: pair[theme] for name, pair in theme_colors().items()}
    backgrounds = {name: colors[name] for name in ("background", "raised", "sunken", "bad-tint", "waiting-tint")}
    low = {
        (name, background): round(contrast(colors[name], color), 2)
        for names, minimum in ((TEXT_COLORS, 4.5), (SHAPE_COLORS, 3.0))
        for name in names
        for background, color in backgrounds.items()
        if contrast(colors[name], color) < minimum
    }
    assert low == {}
    assert contrast(colors["on-accent"], colors["accent"]) >= 4.5
    assert contrast(colors["raised"], colors["bad"]) >= 4.5, "problems"
    assert contrast(colors["raised"], colors["text"]) >= 4.5, "a button under the mouse"


@pytest.mark.parametrize("name", ["page.css", "map.css", "details.css"])
def test_style_sheet_has_no_literal_colors(name: str) -> None:
    others = (ui.STATIC_DIR / name).read_text(encoding="utf-8")
    assert not re.search(r"#[0-9a-fA-F]{3,8}\b(?![^;{]*\{)|rgb\(|hsl\(", others)


def tab_stops(page: Browser, limit: int = 60) -> list[str]:
    """Press Tab through the page and return the names of the focused elements."""
    seen: list[str] = []
    for _ in range(limit):
        page.press(Keys.TAB)
        if page.run("return document.activeElement === document.body"):
            break
        seen.append(page.focused())
    return seen


def test_tab_reaches_all_controls_and_only_first_board(page: Browser, api: Http) -> None:
    about = {"kind": "Node", "name": "esp32-s3-0"}
    for name in ("first", "second"):
        api.post("/api/v1/namespaces/default/events", {"metadata": {"name": name}, "involvedObject": about})
    page.wait("document.querySelectorAll('#events a').length >= 2")
    page.wait("document.querySelector('#services a')")
    *stops, event = tab_stops(page)
    assert re.fullmatch(r"(node|pod|deployment)/.+", event), "all Events together are one tab stop"
    assert stops == [
        "Skip to nodes", "Skip to preview", "+1 s", "+10 s", "+1 m", "+6 m", "Advance by", "Advance",
        "Theme: system", "Nodes ready 4 of 4", "Pods ready 0 of 0", "Pods pending 0", "Pods failing 0",
        "Namespace", "Show",
        "Filter by name, state, label or pod", "Nodes or pods to show", "View", "esp32-s3-0", "Power off esp32-s3-0",
        "Disconnect esp32-s3-0", "Flap esp32-s3-0", "Bad firmware esp32-s3-0", "kubernetes", "Manifest (YAML or JSON)",
        "Profile", "Preview",
    ]  # fmt: skip


def test_arrow_keys_move_focus_between_boards(page: Browser) -> None:
    page.run("document.querySelector('#boards a').focus()")
    seen = []
    for key in (Keys.RIGHT, Keys.RIGHT, Keys.LEFT, Keys.END, Keys.HOME, Keys.LEFT):
        page.press(key)
        seen.append(page.focused())
    assert seen == ["esp32-s3-1", "esp32-s3-psram8-0", "esp32-s3-1", "linux-0", "esp32-s3-0", "esp32-s3-0"]
    page.press(Keys.RIGHT)
    page.press(Keys.TAB)
    assert page.focused() == "Power off esp32-s3-1"
    page.press(Keys.SHIFT, Keys.TAB)
    page.press(Keys.SHIFT, Keys.TAB)
    assert page.focused() == "View"


def test_focused_element_has_visible_outline(page: Browser) -> None:
    for _ in range(12):
        page.press(Keys.TAB)
        style = page.run("const s = getComputedStyle(document.activeElement); return [s.outlineStyle, s.outlineWidth]")
        assert style == ["solid", "2px"], page.focused()


def test_focus_is_preserved_when_board_is_added(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node("b"), watched_node("c")]
    open_page(browser, fake.url)
    browser.wait("document.querySelectorAll('#boards h3').length === 2")
    browser.run("document.querySelectorAll('#boards a')[1].focus()")
    fake.send("nodes", "ADDED", watched_node("a", 11))
    browser.wait("document.querySelectorAll('#boards h3').length === 3")
    assert browser.focused() == "c"


def test_page_has_landmarks_and_ordered_headings(page: Browser) -> None:
    levels = page.run("return [...document.querySelectorAll('h1, h2, h3')].filter((e) => e.offsetParent)"
                      ".map((e) => Number(e.tagName[1]))")  # fmt: skip
    assert levels[0] == 1
    assert levels.count(1) == 1
    assert all(after - before <= 1 for before, after in itertools.pairwise(levels))
    assert page.run("return document.querySelectorAll('main').length") == 1
    unnamed = page.run(
        "return [...document.querySelectorAll('section')].filter((e) => !e.ariaLabelledByElements?.length).length"
    )
    assert unnamed == 0


@pytest.mark.usefixtures("manual_timers")
def test_screen_reader_announcements_are_batched(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node("a")]
    open_page(browser, fake.url)
    browser.run("""window.announcements = [];
        new MutationObserver(() => window.announcements.push(document.querySelector('#announcement').textContent))
            .observe(document.querySelector('#announcement'), { childList: true });""")
    for number in range(50):
        fake.send("nodes", "ADDED", watched_node(f"n{number}", 100 + number))
    browser.wait("document.querySelector('#total-boards').textContent === '51 of 51'")
    browser.run("fireTimers(2999)")
    assert browser.run("return window.announcements") == []
    browser.run("fireTimers(3000)")
    browser.wait("document.querySelector('#announcement').textContent.startsWith('51 of 51 nodes ready')")
    assert len(browser.run("return window.announcements")) == 1
    assert browser.run("return document.querySelector('#boards').closest('[aria-live], [role=status]')") is None


def test_reduced_motion_disables_transitions(page: Browser) -> None:
    moves = "getComputedStyle(e).transitionDuration !== '0s'"
    moving = f"return [...document.querySelectorAll('*')].filter((e) => {moves}).length"
    assert page.run(moving) > 0
    page.emulate(prefers_reduced_motion="reduce")
    assert page.run(moving) == 0


def test_theme_follows_system_until_overridden(page: Browser) -> None:
    background = "return getComputedStyle(document.body).backgroundColor"
    page.emulate(prefers_color_scheme="light")
    light = page.run(background)
    page.emulate(prefers_color_scheme="dark")
    dark = page.run(background)
    assert light != dark
    page.click("#theme")
    assert (page.text("#theme"), page.run(background)) == ("Theme: light", light)
    page.click("#theme")
    assert (page.text("#theme"), page.run(background)) == ("Theme: dark", dark)
    page.get(page.current_url)
    page.wait("document.querySelector('#theme').innerText === 'Theme: dark'")
    page.click("#theme")
    assert page.text("#theme") == "Theme: system"


@pytest.mark.usefixtures("phone")
def test_narrow_window_has_no_horizontal_overflow(page: Browser) -> None:
    assert page.run("return document.documentElement.scrollWidth") <= 360


def test_axe_core_version_is_pinned_in_lock_file() -> None:
    lock = Path(programs.NODE_PROJECT / "package-lock.json").read_text(encoding="utf-8")
    assert re.search(r'"node_modules/axe-core": \{\s+"version": "[\d.]+",\s+"(resolved|integrity)"', lock)
