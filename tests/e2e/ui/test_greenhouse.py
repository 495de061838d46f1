"""Browser tests for a fleet with sensors, in which four boards are off and a firmware rollout is under way."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.e2e.ui.greenhouse import KUBE32, running_greenhouse
from tests.e2e.ui.helpers import (
    advance,
    find_violations,
    item,
    open_page,
    open_tab,
    set_fault,
    wait_for_text,
    wait_for_texts,
)
from tests.support.browser import Browser
from tests.support.objects import container, pod
from tests.support.servers import Server, running_server

PODS = "/api/v1/namespaces/default/pods"
OFF = ["bay-5", "bay-6", "pump-2", "scale"]
ECHO = "wasm://embedded/echo"
FIND_BROKEN_WORDS = """
    const broken = [];
    const walker = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) {
        for (const { 0: word, index } of walker.currentNode.data.matchAll(/[A-Za-z]+/g)) {
            const range = new Range();
            range.setStart(walker.currentNode, index);
            range.setEnd(walker.currentNode, index + word.length);
            if (range.getClientRects().length > 1) broken.push(word);
        }
    }
    return broken;
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Yield the greenhouse, which the tests do not change. The board `camera` has rejected the pod `pins`."""
    with running_greenhouse(tmp_path_factory.mktemp("greenhouse"), off=OFF) as running, closing(running.http()) as api:
        greedy = container(image=ECHO, resources={"limits": {"memory": "8Ki", "esp32.io/gpio": "99"}})
        api.post(PODS, pod("pins", spec={"nodeName": "camera", "containers": [greedy]}))
        advance(api, "2s")
        yield running


@pytest.fixture
def greenhouse(browser: Browser, server: Server) -> Browser:
    open_page(browser, server.url)
    wait_for_text(browser, "#firmware", "v2")
    for panel in ("#devices", "#services", "#workloads"):
        wait_for_text(browser, panel, "unreachable")
    return browser


def test_devices_have_their_own_panel_and_do_not_hide_the_service_that_is_down(greenhouse: Browser) -> None:
    assert greenhouse.texts("#services a") == ["harvest", "irrigation", "kubernetes"]
    assert greenhouse.texts("#services [data-tone=bad] a") == ["harvest"]
    assert greenhouse.text("#devices-count") == "8"
    assert greenhouse.texts("#devices [data-tone=bad] p") == ["miniscale on unreachable node scale"]
    assert greenhouse.texts("#devices .amount") == ["Last reported Running", "Idle", "Idle", "Running", "Idle", "Idle"]
    greenhouse.click(f"{item('device/default/bme688-bay-2-b0-77')} a")
    wait_for_texts(greenhouse, "#details-state", ["Idle · bme688 on bay-2"])
    open_tab(greenhouse, "why", "Device bme688-bay-2-b0-77 is idle")
    assert "/devices/bme688-bay-2-b0-77/activate" in greenhouse.text("#details-body")


def test_pods_of_dead_boards_are_not_shown_as_running(greenhouse: Browser) -> None:
    assert greenhouse.text("#total-pods") == "13 of 20"
    assert greenhouse.texts("#workloads [data-tone=bad] p") == ["Deployment · Down, with 1 on an unreachable node"]
    greenhouse.click(f"{item('node/scale')} h3 a")
    wait_for_texts(greenhouse, "#details-body .phase", ["Last reported Running"] * 3)
    assert len(greenhouse.texts("#details-body .dot[data-tone=unknown]")) == 3


def test_tiles_show_the_type_the_control_plane_and_the_firmware_rollout(greenhouse: Browser) -> None:
    assert greenhouse.text(f"{item('node/gateway')} .kind") == "generic · control plane"
    assert greenhouse.text(f"{item('node/door')} .kind") == "cardputer"
    assert greenhouse.text(f"{item('node/bay-4')} .badge") == "Ready, updating firmware (Verifying)"
    assert greenhouse.text("#firmware .amount") == "3/12 boards updated"
    assert greenhouse.text("#firmware p").startswith("v2.0.0 · Progressing: updating node bay-4")
    greenhouse.click("#firmware a")
    wait_for_text(greenhouse, "#details-body", "3 of 12 boards")
    assert greenhouse.texts("#tabs :not([hidden])") == ["Status", "Events", "YAML", "Why"]


@pytest.mark.usefixtures("phone")
def test_phone_shows_problems_and_workloads_before_the_healthy_nodes(greenhouse: Browser) -> None:
    assert sorted(greenhouse.texts("#node-problems [data-state=bad] a")) == OFF
    top = "return document.querySelector(arguments[0]).getBoundingClientRect().top"
    tops = [greenhouse.run(top, part) for part in ("#node-problems", "#services", "#workloads", "#tiles", "#manifest")]
    assert tops == sorted(tops)
    assert find_violations(greenhouse) == {}
    greenhouse.click("#total-boards")
    wait_for_texts(greenhouse, "#nodes h3", OFF)
    assert 0 < greenhouse.run(top, "#boards") < 400, "the filtered nodes are in view"


@pytest.mark.usefixtures("phone")
@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("selected=pod/default/pins&view=cards", "PodFailed"),
        ("selected=node/scale&only=unready-pods", "NodeStatusUnknown"),
        ("selected=node/scale&tab=why", "NoSchedule"),
    ],
)
def test_phone_does_not_break_reasons_in_mid_word(browser: Browser, server: Server, query: str, reason: str) -> None:
    open_page(browser, server.url, query=query)
    wait_for_text(browser, "#details-body", reason)
    assert browser.run(FIND_BROKEN_WORDS) == []
    assert browser.run("return document.documentElement.scrollWidth") <= 360


def test_user_who_may_not_list_devices_sees_their_services_last_and_not_in_red(
    browser: Browser, tmp_path: Path
) -> None:
    tokens = tmp_path / "tokens.csv"
    tokens.write_text('admin,admin,1,"system:masters"\nviewer,viewer,2\n')
    options = ("--clock", "virtual", "--token-file", str(tokens), "--authorization-mode", "RBAC")
    with running_server(tmp_path, *options, token="admin") as server, closing(server.http()) as api:
        rbac = "/apis/rbac.authorization.k8s.io/v1"
        named = {"metadata": {"name": "viewer"}}
        rule = {"apiGroups": ["", "discovery.k8s.io", "sim.kube32.io"], "resources": ["*"], "verbs": ["*"]}
        api.post(f"{rbac}/clusterroles", {**named, "rules": [rule]})
        role, user = ({"kind": kind, "name": "viewer"} for kind in ("ClusterRole", "User"))
        api.post(f"{rbac}/clusterrolebindings", {**named, "roleRef": role, "subjects": [user]})
        spec = {"driver": "chip-temp", "nodeName": "esp32-node-02"}
        api.post(f"{KUBE32}/namespaces/default/devices", {"metadata": {"name": "air"}, "spec": spec})
        advance(api, "2s")
        browser.get(f"{server.url}/ui/")
        browser.run("new (await import('./api.js')).Api().setToken('viewer')")
        open_page(browser, server.url)
        wait_for_texts(browser, "#services a", ["kubernetes", "air"])
        assert browser.text("#services [data-tone=done] p") == "Its Device has no driver pod, and may be idle."
        wait_for_text(browser, "#devices-note", "You may not list devices in all namespaces.")
        browser.click(f"{item('service/default/air')} a")
        wait_for_text(browser, "#details-body", "its phase requires permission to list devices")


def test_strict_server_shows_devices_and_counts_a_pod_only_while_its_board_has_power(
    browser: Browser, tmp_path: Path
) -> None:
    with running_server(tmp_path, "--strict", "--clock", "virtual") as server, closing(server.http()) as api:
        spec = {"driver": "chip-temp", "nodeName": "esp32-node-02", "activation": "Always"}
        api.post(f"{KUBE32}/namespaces/default/devices", {"metadata": {"name": "air"}, "spec": spec})
        advance(api, "5s")
        open_page(browser, server.url)
        wait_for_texts(browser, "#devices .amount", ["Running"])
        set_fault(api, "esp32-node-02", "stopped")
        wait_for_texts(browser, "#total-pods", ["0 of 1"])
        set_fault(api, "esp32-node-02", None)
        advance(api, "5s")
        wait_for_texts(browser, "#total-pods", ["1 of 1"])


def test_kubernetes_profile_shows_a_pooled_history_and_is_not_asked_for_devices(
    browser: Browser, tmp_path: Path
) -> None:
    with (
        running_server(tmp_path, "--profile=kubernetes", "--clock", "virtual") as server,
        closing(server.http()) as api,
    ):
        set_fault(api, "linux-0", "flapping:2m")
        advance(api, "19m")
        open_page(browser, server.url, query="selected=node/linux-0&tab=why")
        wait_for_text(browser, "#details-body", "5 times since")
        assert browser.texts(".causes strong").count("LeaseExpired") == 1
        assert "/apis/kube32.io" not in browser.run("return performance.getEntries().map((e) => e.name).join()")
