"""Browser tests for the UI against a real server on a virtual clock."""

import re

import pytest
from selenium.webdriver import Keys

from tests.e2e.ui.helpers import advance, set_fault, wait_for_text, wait_for_texts
from tests.support.browser import Browser
from tests.support.http import Http
from tests.support.objects import pod

PODS = "/api/v1/namespaces/default/pods"
NODE = "/api/v1/nodes/esp32-s3-0"


def card(name: str) -> str:
    """Return a JavaScript expression for a board's card."""
    return f"document.getElementById('board-{name}').closest('.board')"


def bars(browser: Browser, name: str) -> dict[str, str]:
    script = f"return [...{card(name)}.querySelectorAll('[role=meter]')].map((m) => [m.ariaLabel, m.ariaValueText])"
    return dict(browser.run(script))


def test_board_cards_show_free_resources(page: Browser) -> None:
    assert page.texts("#boards h3") == ["esp32-s3-0", "esp32-s3-1", "esp32-s3-psram8-0", "linux-0"]
    assert bars(page, "esp32-s3-0") == {
        "Heap of esp32-s3-0": "25% used, 288Ki free of 384Ki",
        "Pins of esp32-s3-0": "0% used, 34 free of 34",
    }
    assert bars(page, "esp32-s3-psram8-0")["PSRAM of esp32-s3-psram8-0"] == "0% used, 8Mi free of 8Mi"
    assert list(bars(page, "linux-0")) == ["Memory of linux-0", "CPU of linux-0"]
    assert bars(page, "linux-0")["CPU of linux-0"] == "0% used, 4 free of 4"
    assert page.text("#total-boards") == "4 of 4"


def test_bar_and_its_label_both_show_the_used_amount(page: Browser) -> None:
    bar = f"{card('esp32-s3-0')}.querySelector('.bar')"
    assert page.run(f"return {bar}.querySelector('.amount').innerText") == "96Ki of 384Ki used"
    assert page.run(f"return {bar}.querySelector('.used').style.width") == "25%"


def test_few_cards_fill_the_row_and_show_whole_pod_names(page: Browser, api: Http) -> None:
    for number in range(8):
        api.post(PODS, pod(f"{'collector-' * 20}{number}", requests={}, spec={"nodeName": "linux-0"}))
    page.type("#filter", "linux-0")
    page.wait("document.querySelectorAll('.board').length === 1 && document.querySelectorAll('.pod').length === 8")
    page.wait("document.querySelector('#events .about')")
    assert page.run(f"return {card('linux-0')}.offsetWidth === document.querySelector('#boards').offsetWidth")
    assert page.run(
        "return [...document.querySelectorAll('.pod, .about')].every((e) => e.scrollWidth <= e.clientWidth)"
    )


def test_scheduled_pod_appears_on_card_and_reduces_free_memory(page: Browser, api: Http) -> None:
    created = api.post(PODS, pod("lamp", requests={"memory": "40Ki", "esp32.io/gpio": "3"}))
    node = created["spec"]["nodeName"]
    page.wait(f"{card(node)}.innerText.includes('lamp')", "the pod is on its board's card")
    assert "288Ki" not in bars(page, node)[f"Heap of {node}"]
    assert "248Ki free" in bars(page, node)[f"Heap of {node}"]
    api("DELETE", f"{PODS}/lamp?gracePeriodSeconds=0")
    page.wait(f"!{card(node)}.innerText.includes('lamp')", "the pod is gone again")


def test_pending_pod_shows_reason(page: Browser, api: Http) -> None:
    api.post(PODS, pod("vast", requests={"memory": "100Gi"}))
    wait_for_text(page, "#waiting", "Insufficient memory")
    assert page.texts("#waiting strong") == ["default/vast"]
    assert page.text("#waiting-count") == "1"
    api("DELETE", f"{PODS}/vast?gracePeriodSeconds=0")
    page.wait("!document.querySelector('#no-waiting').hidden")


def test_card_shows_taints_and_cordon_until_removed(page: Browser, api: Http) -> None:
    taint = {"key": "room", "value": "cellar", "effect": "NoSchedule"}
    api("PATCH", NODE, {"spec": {"taints": [taint], "unschedulable": True}})
    page.wait(f"{card('esp32-s3-0')}.innerText.includes('room=cellar:NoSchedule')")
    assert "cordoned" in page.run(f"return {card('esp32-s3-0')}.innerText")
    api("PATCH", NODE, {"spec": {"taints": None, "unschedulable": None}})
    page.wait(f"!{card('esp32-s3-0')}.innerText.includes('cellar')")


def test_details_of_a_board_inject_bad_firmware(page: Browser, api: Http) -> None:
    page.click("#boards [data-ref='node/esp32-s3-1']")
    wait_for_text(page, "#details-body", "Bad firmware")
    page.click("#details [aria-label='Bad firmware esp32-s3-1']")
    try:
        page.wait("document.querySelector('#details [aria-label^=Bad]').disabled")
        assert page.text("#details-state") == "Ready, bad-firmware"
    finally:
        set_fault(api, "esp32-s3-1", None)


def test_details_of_a_linux_node_offer_no_bad_firmware(page: Browser) -> None:
    page.click("#boards [data-ref='node/linux-0']")
    wait_for_text(page, "#details-body", "Power off")
    assert "Bad firmware" not in page.text("#details-body")


def test_buttons_inject_and_heal_node_fault(page: Browser, api: Http) -> None:
    page.click("[aria-label='Power off esp32-s3-1']")
    page.wait(f"{card('esp32-s3-1')}.innerText.includes('Powered off, not yet detected')")
    annotations = api.get("/api/v1/nodes/esp32-s3-1")["metadata"]["annotations"]
    assert annotations["sim.kube32.io/fault"] == "stopped"
    page.click("[data-advance='1m']")
    page.wait("document.querySelector('#advanced').textContent === 'Advanced by 1m'")
    page.wait(f"{card('esp32-s3-1')}.innerText.includes('Unreachable')")
    assert page.text("#total-boards") == "3 of 4"
    assert "Ready=Unknown" in page.run(f"return {card('esp32-s3-1')}.innerText")
    page.wait("document.querySelectorAll('.heartbeat li').length === 1", "no countdown is left to move the buttons")
    page.click("[aria-label='Restore esp32-s3-1']")
    page.wait("document.querySelector('[aria-label=\"Restore esp32-s3-1\"]').disabled")
    page.click("[data-advance='10s']")
    page.wait("document.querySelector('#advanced').textContent === 'Advanced by 10s'")
    page.wait(f"{card('esp32-s3-1')}.dataset.state === 'good'")


def test_events_are_listed_newest_first(page: Browser, api: Http) -> None:
    about = {"kind": "Node", "name": "esp32-s3-0"}
    for number in (1, 2):
        event = {"metadata": {"name": f"e{number}"}, "involvedObject": {**about, "namespace": ""}, "type": "Warning"}
        event |= {"reason": f"Smoke{number}", "message": "it smells", "lastTimestamp": "2026-01-01T00:00:00Z"}
        api.post("/api/v1/namespaces/default/events", event)
    page.wait("document.querySelector('#events strong')?.innerText === 'Warning: Smoke2'")
    assert page.texts("#events strong")[1] == "Warning: Smoke1"
    assert page.texts("#events .about")[0] == "node/esp32-s3-0"


def test_clock_reflects_advances_from_page_and_api(page: Browser, api: Http) -> None:
    path = "/apis/sim.kube32.io/v1alpha1/clocks/cluster"
    before = api.get(path)["status"]["now"]
    page.type("#advance-by", "1h30m")
    page.press(Keys.ENTER)
    page.wait("document.querySelector('#advanced').textContent === 'Advanced by 1h30m'")
    after = api.get(path)["status"]["now"]
    assert after > before
    page.wait(f"document.querySelector('#now').dateTime.startsWith('{after[:19]}')")
    advance(api, "1h")
    moved = api.get(path)["status"]["now"][:19]
    page.wait(f"document.querySelector('#now').dateTime.startsWith('{moved}')")


@pytest.mark.usefixtures("manual_timers")
def test_invalid_duration_shows_error(page: Browser) -> None:
    page.type("#advance-by", "soon")
    page.press(Keys.ENTER)
    wait_for_text(page, "#problems", 'Could not advance the clock: Invalid value: "soon"')


@pytest.mark.parametrize(
    ("typed", "duration"), [("10 s", "10s"), ("1h 30m", "1h30m"), (" +10s", "10s"), ("+1 m", "1m")]
)
def test_clock_accepts_durations_as_the_page_writes_them(page: Browser, typed: str, duration: str) -> None:
    page.type("#advance-by", typed)
    page.press(Keys.ENTER)
    page.wait(f"document.querySelector('#advanced').textContent === 'Advanced by {duration}'")


def test_filter_matches_names_labels_and_pods(page: Browser, api: Http) -> None:
    node = api.post(PODS, pod("needle", requests={}, labels={"app": "sewing"}))["spec"]["nodeName"]
    page.wait(f"{card(node)}.innerText.includes('needle')")
    for query, expected in [
        ("psram8", ["esp32-s3-psram8-0"]),
        ("board=esp32-s3", ["esp32-s3-0", "esp32-s3-1"]),
        ("board=esp32-s3 s3-1", ["esp32-s3-1"]),
        ("app=sewing", [node]),
        ("app=sew", []),
        ("needle", [node]),
        ("nothing like this", []),
    ]:
        page.type("#filter", query)
        wait_for_texts(page, "#boards h3", expected)
    assert page.text("#no-boards") == "No nodes match the filter."
    assert page.text("#shown") == "0 of 4 nodes"


def test_long_pod_list_is_collapsed(page: Browser, api: Http) -> None:
    for number in range(8):
        api.post(PODS, pod(f"many-{number}", requests={}, spec={"nodeName": "linux-0"}))
    page.wait(f"{card('linux-0')}.innerText.includes('Show 2 more')")
    assert page.run(f"return {card('linux-0')}.querySelectorAll('.pods li').length") == 6
    page.run(f"{card('linux-0')}.querySelector('.quiet').click()")
    page.wait(f"{card('linux-0')}.querySelectorAll('.pods li').length === 8")


def test_heartbeats_do_not_redraw_cards(page: Browser, api: Http) -> None:
    page.run("""window.seen = [];
        new MutationObserver((all) => window.seen.push(...all.map((one) => one.target)))
            .observe(document.querySelector("#boards"), { subtree: true, childList: true, characterData: true,
                                                          attributes: true });""")
    before = api.get(NODE)["metadata"]["resourceVersion"]
    advance(api, "30s")
    assert api.get(NODE)["metadata"]["resourceVersion"] != before
    set_fault(api, "esp32-s3-0", "partitioned")
    page.wait(f"{card('esp32-s3-0')}.innerText.includes('Disconnected')")
    others = f"[...document.querySelectorAll('.board')].filter((board) => board !== {card('esp32-s3-0')})"
    assert not page.run(f"return {others}.some((board) => window.seen.some((target) => board.contains(target)))")
    assert not page.run("return window.seen.includes(document.querySelector('#boards'))")
    set_fault(api, "esp32-s3-0", None)
    advance(api, "30s")


MANIFESTS = """\
# two documents
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {a: b}}
  template:
    metadata: {labels: {a: b}}
    spec: {containers: [{name: c, image: i}]}
---
apiVersion: v1
kind: Pod
metadata: {name: vast}
spec:
  containers:
  - name: c
    image: i
    resources: {requests: {memory: 100Gi}}
"""


def test_preview_shows_plugin_scores_that_add_up(page: Browser) -> None:
    page.run("document.querySelector('#manifest').value = arguments[0]", MANIFESTS)
    page.run("document.querySelector('#profile').value = 'kubernetes'")
    page.click("#preview-form button")
    wait_for_text(page, "#preview-status", "No: ")
    page.click("#placements [data-result=Starts] summary")
    opened = "#placements [data-result=Starts][open]"
    assert {"Node Resources Fit", "Pod Topology Spread"} <= set(page.texts(f"{opened} thead th"))
    total, *plugins, _ = page.texts(f"{opened} tbody tr:first-child td")
    assert int(total) == sum(map(int, plugins)) > 0
    assert page.run("return document.documentElement.scrollWidth <= innerWidth")


def test_preview_shows_placements_and_yaml_errors(page: Browser) -> None:
    page.run("document.querySelector('#manifest').value = arguments[0]", MANIFESTS)
    page.click("#preview-form button")
    wait_for_text(page, "#preview-status", "No: ")
    assert page.text("#preview-status") == "No: 1 of 3 pods would not be placed."
    titles = page.texts("#placements summary strong")
    assert sorted(re.sub(r" → .*", "", title) for title in titles) == ["vast: unschedulable", "web-0", "web-1"]
    assert "Insufficient memory" in page.text("#placements [data-result=NotPlaced]")
    page.run("document.querySelector('#manifest').value = arguments[0]", MANIFESTS + "  nonsense: [\n")
    page.click("#preview-form button")
    wait_for_text(page, "#preview-status", "document 2")
    assert page.text("#preview-status") == "document 2: yaml: line 20: did not find expected node content"
