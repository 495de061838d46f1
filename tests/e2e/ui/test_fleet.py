"""Browser tests for a fleet: its tiles, Leases, Services, rollouts and totals."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from selenium.webdriver import Keys

from tests.e2e.ui.helpers import (
    advance,
    find_violations,
    item,
    open_page,
    renew_lease,
    set_fault,
    wait_for_text,
    wait_for_texts,
)
from tests.support.browser import Browser
from tests.support.fake_api import FakeApi
from tests.support.http import Http
from tests.support.objects import container, deployment, node, pod, service
from tests.support.servers import Server, running_server

CORE = "/api/v1/namespaces/default"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
FORECASTS = "/apis/sim.kube32.io/v1alpha1/nodeforecasts"
FORBIDDEN = 403, {"message": "forbidden"}
CRASHES = {"sim.kube32.io/run-seconds": "1", "sim.kube32.io/exit-code": "1"}
LONG_NAME = "greenhouse-north-wall-temperature-and-humidity-07"


@pytest.fixture(scope="module")
def fleet_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Yield a server with 20 nodes, which the tests do not change. A script runs one, and esp32-s3-7 has failed."""
    options = ("--nodes", "esp32-s3=19", "--clock", "virtual")
    with running_server(tmp_path_factory.mktemp("fleet"), *options) as server, closing(server.http()) as api:
        api.post(f"{CORE}/pods", pod("lamp", labels={"app": "lamp"}, spec={"nodeName": "esp32-s3-0"}))
        slow = {"sim.kube32.io/ready-after-seconds": "600"}
        api.post(f"{CORE}/pods", pod("slow", labels={"app": "lamp"}, annotations=slow, spec={"nodeName": "esp32-s3-0"}))
        api.post(f"{CORE}/pods", pod("gateway", labels={"app": "gateway"}, spec={"nodeName": "esp32-s3-7"}))
        api.post(f"{CORE}/pods", pod("vast", requests={"memory": "1Gi"}))
        web = deployment("web")
        web["spec"]["template"]["spec"]["nodeName"] = "esp32-s3-1"
        api.post(DEPLOYMENTS, web)
        for name in ("lamp", "gateway", "typo"):
            api.post(f"{CORE}/services", service(name, {"app": name}))
        advance(api, "10s")
        api("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"template": {"metadata": {"annotations": CRASHES}}}})
        set_fault(api, "esp32-s3-7", "stopped")
        advance(api, "50s")
        api.post("/api/v1/nodes", node(LONG_NAME))
        renew_lease(api, LONG_NAME)
        advance(api, "2s")
        yield server


@pytest.fixture
def fleet(browser: Browser, fleet_server: Server) -> Browser:
    open_page(browser, fleet_server.url)
    wait_for_text(browser, "#node-problems", "Eviction")
    wait_for_text(browser, "#services", "unreachable")
    wait_for_text(browser, "#workloads", "web")
    return browser


def test_tiles_show_whole_names_and_memory_above_the_events(fleet: Browser) -> None:
    names = fleet.texts(".tile h3")
    assert len(names) == 20
    assert names[7] == "esp32-s3-7", "the failed node keeps its place"
    assert LONG_NAME in names
    assert fleet.run("return [...document.querySelectorAll('.tile, h3')].every((e) => e.scrollWidth <= e.clientWidth)")
    assert fleet.text(f"{item('node/esp32-s3-2')} .amount") == "96Ki of 384Ki used"
    left = "return document.querySelector(arguments[0]).offsetLeft"
    assert fleet.run(left, "#activity") == fleet.run(left, "#nodes")


def test_marks_show_the_states_of_pods_and_open_them_by_keyboard(fleet: Browser) -> None:
    tones = "return [...document.querySelectorAll(arguments[0] + ' .mark')].map((e) => e.dataset.tone).sort()"
    assert fleet.run(tones, item("node/esp32-s3-1")) == ["bad"]
    assert fleet.run(tones, item("node/esp32-s3-0")) == ["good", "waiting"]
    assert fleet.run(tones, item("node/esp32-s3-7")) == ["unknown"]
    fleet.run("document.querySelector('#tiles [data-ref=\"node/esp32-s3-0\"]').focus()")
    fleet.press(Keys.TAB)
    assert fleet.focused() == "lamp: Running, 1/1 ready"
    fleet.press(Keys.ENTER)
    assert fleet.text("#details-title") == "lamp"


def test_node_of_a_script_is_marked_and_shows_its_last_renewal(fleet: Browser) -> None:
    assert fleet.texts(".tile:has(.tag:not([hidden])) h3") == [LONG_NAME]
    wait_for_texts(
        fleet, f"#node-problems > :has([data-ref='node/{LONG_NAME}']) .heartbeat li", ["Lease renewed 2s ago"]
    )
    fleet.click("#view [value=map]")
    wait_for_text(fleet, "#node-problems", "Eviction of 1 pod in 4m")
    fleet.wait("document.querySelector('#map [data-script]')")
    fleet.run("document.querySelector('#map [data-script]').focus()")
    assert fleet.text("#map-caption").endswith("Lease renewed 2s ago")


def test_services_show_their_endpoints_and_one_without_any_opens_why(fleet: Browser) -> None:
    assert fleet.text(f"{item('service/default/lamp')} .amount") == "1 ready endpoint"
    assert fleet.text(f"{item('service/default/lamp')} p") == "1 endpoint not ready"
    assert fleet.texts("#services [data-tone=bad] a") == ["gateway", "typo"]
    assert fleet.text(f"{item('service/default/gateway')} p") == "1 endpoint on unreachable node esp32-s3-7"
    fleet.click(f"{item('service/default/gateway')} a")
    wait_for_text(fleet, "#details-body", "evicted from node esp32-s3-7")
    fleet.press(Keys.ESCAPE)
    fleet.click(f"{item('service/default/lamp')} a")
    wait_for_texts(fleet, "#details-body tbody a", ["slow", "lamp"])
    fleet.press(Keys.ESCAPE)
    fleet.click(f"{item('service/default/typo')} a")
    assert fleet.text("#tabs [aria-selected=true]") == "Why"
    wait_for_text(fleet, "#details-body", "app=typo")


def test_failing_rollout_shows_the_counts_of_kubectl_and_the_reason(fleet: Browser) -> None:
    assert fleet.text("#workloads .amount") == "0 of 1 replica ready, 1 up to date"
    wait_for_text(fleet, "#workloads", "CrashLoopBackOff (1 pod)")


def test_workload_shows_why_a_board_cannot_start_its_pod(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, "--strict", "--clock", "virtual") as server, closing(server.http()) as api:
        api.post(DEPLOYMENTS, deployment("web"))
        advance(api, "30s")
        open_page(browser, server.url)
        wait_for_text(browser, "#workloads", "ErrImagePull")


def test_full_board_shows_its_stuck_pod_as_failing_and_its_true_memory(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, "--clock", "virtual") as server, closing(server.http()) as api:
        for name in ("first", "stuck"):
            api.post(f"{CORE}/pods", pod(name, requests={"memory": "64Ki"}, spec={"nodeName": "esp32-node-02"}))
            advance(api, "5s")
        open_page(browser, server.url)
        wait_for_texts(browser, "#total-failing", ["1"])
        assert browser.text(f"{item('node/esp32-node-02')} .amount") == "88Ki of 131Ki used"

        api("DELETE", f"{CORE}/pods/first")
        advance(api, "10s")
        wait_for_texts(browser, "#total-failing", ["0"])


def test_totals_filter_to_their_nodes_or_pods(fleet: Browser) -> None:
    fleet.click("#total-boards")
    wait_for_texts(fleet, "#nodes h3", ["esp32-s3-7"])
    fleet.click("#total-waiting")
    wait_for_texts(fleet, "#pod-list a", ["vast"])
    fleet.click("#total-failing")
    wait_for_texts(fleet, "#pod-list .phase", ["CrashLoopBackOff"])
    fleet.click("#total-pods")
    wait_for_texts(fleet, "#pod-list .phase", ["CrashLoopBackOff", "Last reported Running", "Running", "Pending"])
    fleet.click("#total-pods")
    wait_for_texts(fleet, "#shown", ["20 nodes"])


def test_fleet_has_no_axe_violations_in_either_theme(fleet: Browser) -> None:
    for theme in ("light", "dark"):
        fleet.emulate(prefers_color_scheme=theme, prefers_reduced_motion="reduce")
        assert find_violations(fleet) == {}, theme


@pytest.mark.parametrize(
    ("option", "deadlines", "eviction"),
    [
        ("--strict", ["NotReady in 15s", "NoExecute taint in 30s", "Eviction of 1 pod in 5m 30s"], "4m 30s"),
        (
            "--profile=kubernetes",
            ["NotReady in 50s", "NoExecute taint in 50s", "Eviction of 1 pod in 5m 50s"],
            "4m 50s",
        ),
    ],
)
def test_failed_node_counts_down_on_the_cluster_clock(
    browser: Browser, tmp_path: Path, option: str, deadlines: list[str], eviction: str
) -> None:
    with running_server(tmp_path, option, "--clock", "virtual") as server, closing(server.http()) as api:
        name = api.get("/api/v1/nodes")["items"][-1]["metadata"]["name"]
        api.post(
            f"{CORE}/pods",
            pod("lamp", spec={"nodeName": name, "containers": [container(image="wasm://embedded/echo")]}),
        )
        api.post(f"{CORE}/services", service("typo", {"app": "typo"}))
        open_page(browser, server.url)
        wait_for_texts(browser, "#services [data-tone=bad] a", ["typo"])
        browser.click(f"[aria-label='Power off {name}']")
        wait_for_texts(browser, ".heartbeat li", ["Lease renewed 0s ago", *deadlines])
        advance(api, "1m")
        wait_for_texts(browser, ".heartbeat li", ["Lease renewed 1m 0s ago", f"Eviction of 1 pod in {eviction}"])
        browser.click(f"[aria-label='Flap {name}']")
        wait_for_texts(browser, ".heartbeat li", ["Lease renewed 1m 0s ago", "Back online in 20s"])
        advance(api, "39s")
        wait_for_text(browser, item(f"node/{name}"), "Ready, flapping")
        wait_for_texts(browser, ".heartbeat li", [])


def test_user_without_access_to_services_or_forecasts_sees_the_rest(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [node("a")]
    fake.responses["GET", "/api/v1/services"] = FORBIDDEN
    fake.responses["GET", FORECASTS] = FORBIDDEN
    open_page(browser, fake.url)
    wait_for_text(browser, "#services-note", "You may not list services in all namespaces.")
    wait_for_text(browser, "#nodes", "permission to list nodes, pods and Leases")
    assert browser.texts("#boards h3") == ["a"]
    assert browser.text("#connection") == "Live"
    assert fake.count("/apis/coordination.k8s.io") == 0, "the page does not read Leases"


def test_countdowns_need_permission_to_list_nodes_pods_and_leases(browser: Browser, tmp_path: Path) -> None:
    tokens = tmp_path / "tokens.csv"
    tokens.write_text('admin,admin,1,"system:masters"\nviewer,viewer,2\n')
    options = ("--clock", "virtual", "--token-file", str(tokens), "--authorization-mode", "RBAC")
    with running_server(tmp_path, *options, token="admin") as server, closing(server.http()) as api:
        rbac = "/apis/rbac.authorization.k8s.io/v1"
        named = {"metadata": {"name": "viewer"}}

        def grant(resources: set[str]) -> None:
            rule = {"apiGroups": ["*"], "resources": ["events", *resources], "verbs": ["list", "watch"]}
            api("PUT", f"{rbac}/clusterroles/viewer", {**named, "rules": [rule]})

        role, user = ({"kind": kind, "name": "viewer"} for kind in ("ClusterRole", "User"))
        api.post(f"{rbac}/clusterrolebindings", {**named, "roleRef": role, "subjects": [user]})
        needed = {"nodes", "pods", "leases"}
        with closing(Http(server.url, "viewer")) as viewer:
            for missing in needed:
                grant(needed - {missing})
                assert viewer.request("GET", FORECASTS)[0] == 403, missing
            grant(needed)
            assert viewer.request("GET", FORECASTS)[0] == 200
        set_fault(api, "esp32-node-02", "stopped")
        browser.get(f"{server.url}/ui/")
        browser.run("new (await import('./api.js')).Api().setToken('viewer')")
        open_page(browser, server.url)
        wait_for_text(browser, "#boards", "NotReady in 15s")
        advance(api, "5s")
        wait_for_text(browser, "#boards", "NotReady in 10s")


def test_focus_stays_in_the_tile_when_its_pod_is_deleted(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, "--clock", "virtual") as server, closing(server.http()) as api:
        api.post(f"{CORE}/pods", pod("lamp", spec={"nodeName": "esp32-node-02"}))
        open_page(browser, server.url, query="view=tiles")
        browser.run("document.querySelector('#tiles .mark').focus()")
        api("DELETE", f"{CORE}/pods/lamp?gracePeriodSeconds=0")
        browser.wait("!document.querySelector('#tiles .mark')")
        assert browser.focused() == "esp32-node-02"
