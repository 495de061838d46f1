"""Test that the page keeps what a user works with, and drops what has become another cluster's or namespace's."""

import json
from contextlib import closing
from pathlib import Path

import pytest
from selenium.webdriver import Keys

from tests.e2e.ui.helpers import (
    DELAY_REQUESTS,
    advance,
    open_page,
    set_fault,
    wait_for_text,
    wait_for_texts,
    watched_node,
)
from tests.support.browser import Browser
from tests.support.fake_api import FakeApi
from tests.support.http import Http
from tests.support.objects import deployment, pod, service, with_kind, workload
from tests.support.ports import reserve_port
from tests.support.servers import running_server

APPS = "/apis/apps/v1/namespaces/default"


def test_card_that_no_longer_matches_stays_until_the_user_chooses_a_view(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node(name, spec={"unschedulable": True}) for name in "ab"]
    open_page(browser, fake.url, query="only=unhealthy")
    browser.click("[aria-label='Flap a']")
    fake.send("nodes", "MODIFIED", watched_node("a", 11))
    wait_for_texts(browser, "#shown", ["1 of 2 nodes"])
    assert browser.texts("#boards h3") == ["a", "b"]
    browser.click("#view [value=cards]")
    wait_for_texts(browser, "#boards h3", ["b"])


@pytest.mark.usefixtures("phone")
def test_failed_node_comes_first_among_the_problems(browser: Browser, fake: FakeApi) -> None:
    pressure = [{"type": "Ready", "status": "True"}, {"type": "MemoryPressure", "status": "True"}]
    fake.objects["nodes"] = [watched_node(name, status={"conditions": pressure}) for name in "abcdefg"]
    fake.objects["nodes"].append(watched_node("z", status={"conditions": [{"type": "Ready", "status": "Unknown"}]}))
    open_page(browser, fake.url)
    assert browser.text("#node-problems a") == "z"


def test_older_window_forgets_a_cluster_that_was_replaced_without_downtime(browser: Browser, tmp_path: Path) -> None:
    options = ("--port", str(reserve_port()), "--clock", "virtual", "--seed", "1")
    (tmp_path / "second").mkdir()
    with running_server(tmp_path, *options, "--profile=kubernetes") as first:
        open_page(browser, first.url)
        browser.type("#manifest", json.dumps(with_kind("Pod", pod("a"))))
        browser.click("#preview-form button")
        wait_for_text(browser, "#placements", "linux-")
        # The newer window takes over the watches, and closes without saying so.
        browser.run("new BroadcastChannel('kube32-sim-watches').postMessage(true)")
        browser.run(DELAY_REQUESTS)
    with running_server(tmp_path / "second", *options) as second, closing(second.http()) as api:
        device = {"metadata": {"name": "air"}, "spec": {"driver": "chip-temp", "nodeName": "esp32-node-02"}}
        api.post("/apis/kube32.io/v1/namespaces/default/devices", device)
        browser.run("release()")
        wait_for_texts(browser, "#devices a", ["air"])
        assert "linux-" not in browser.text("body")
        assert '"name": "a"' in browser.run("return document.querySelector('#manifest').value")


def test_container_menu_goes_with_its_deployment(page: Browser, api: Http) -> None:
    api.post(f"{APPS}/deployments", deployment("brief"))
    advance(api, "10s")
    page.get(f"{page.current_url}?selected=deployment/default/brief&tab=logs")
    page.wait("!document.querySelector('#log-controls').hidden")
    api("DELETE", f"{APPS}/deployments/brief")
    wait_for_text(page, "#details-body", "does not exist")
    assert page.run("return document.querySelector('#log-controls').hidden")


@pytest.mark.parametrize(("count", "notes"), [(1000, []), (1001, ["Showing the last 1000 lines."])])
def test_log_has_a_note_only_if_lines_are_missing(page: Browser, api: Http, count: int, notes: list[str]) -> None:
    spec = {
        "nodeName": "linux-0",
        "containers": [{"name": "c", "image": "i", "command": ["sh", "-c", f"seq {count}; sleep 999"]}],
    }
    api.post("/api/v1/namespaces/default/pods", pod("counter", spec=spec))
    advance(api, "10s")
    page.get(f"{page.current_url}?selected=pod/default/counter&tab=logs")
    wait_for_text(page, "#details-body pre", str(count))
    assert len(page.text("#details-body pre").split()) == 1000
    assert page.texts("#details-body .empty") == notes


def test_long_advance_can_be_cancelled_and_a_reload_says_that_it_stopped(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, "--clock", "virtual") as server, closing(server.http()) as api:
        set_fault(api, "esp32-node-02", "flapping")
        open_page(browser, server.url)
        browser.type("#advance-by", "9000h")
        browser.press(Keys.ENTER)
        browser.wait(r"/: [1-9].* so far/.test(document.querySelector('#progress:not([hidden])')?.innerText)")
        browser.click("#cancel-advance")
        browser.wait("!document.querySelector('#advance button:disabled')")
        advance(api, "1s")  # This would wait for the other advance.
        browser.click("#advance-form button")
        browser.wait("!document.querySelector('#progress').hidden")
        browser.refresh()
        wait_for_text(browser, "#problems", "The advance by 9000h stopped early")


def test_namespace_has_all_its_workloads_addresses_and_previews(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, "--profile=kubernetes", "--clock=virtual") as server, closing(server.http()) as api:
        core, apps = "/api/v1/namespaces/dev", "/apis/apps/v1/namespaces/dev"
        api.post("/api/v1/namespaces", {"metadata": {"name": "dev"}})
        advance(api, "1s")
        api.post(f"{apps}/replicasets", workload("bare"))
        api.post(f"{apps}/deployments", deployment("web"))
        api.post(f"{core}/pods", pod("vast", requests={"memory": "900Gi"}))
        job = {"spec": {"template": {"spec": pod("a")["spec"] | {"restartPolicy": "Never"}}}}
        cron_job = {"metadata": {"name": "nightly"}, "spec": {"schedule": "0 3 * * *", "jobTemplate": job}}
        api.post("/apis/batch/v1/namespaces/dev/cronjobs", cron_job)
        exposed = service("web", {"app": "web"})
        exposed["spec"] |= {
            "type": "NodePort",
            "externalIPs": ["192.0.2.7"],
            "ports": [{"port": 80, "nodePort": 30080}],
        }
        api.post(f"{core}/services", exposed)
        api.post(f"{core}/resourcequotas", {"metadata": {"name": "few"}, "spec": {"hard": {"pods": "3"}}})
        advance(api, "20s")
        open_page(browser, server.url, query="namespace=dev")
        assert sorted(browser.texts("#workloads a")) == ["dev/bare", "dev/nightly", "dev/web"]
        browser.type("#manifest", "# one\n" + json.dumps(with_kind("Deployment", deployment("more"))))
        assert browser.text("#line-numbers") == "1\n2"
        browser.click("#preview-form button")
        wait_for_texts(browser, "#placements summary strong", ["dev/more-0: would not be created"])
        assert browser.texts("#placements table") == []
        browser.click("#services a")
        wait_for_text(browser, "#details-body", "node port 30080")
        assert "192.0.2.7" in browser.text("#details-body")
        open_page(browser, server.url, query="selected=replicaset/dev/bare")
        assert browser.texts("#details-body .phase") == ["Running"]
        open_page(browser, server.url, query="selected=pod/dev/vast&tab=why")
        assert "preview --explain dev/vast" in browser.text("#details-body code")
