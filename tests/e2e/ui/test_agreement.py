"""Test that the dashboard shows what kubectl does, to a user of the whole cluster or of one namespace."""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from selenium.webdriver import Keys

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from tests.e2e.ui.helpers import advance, item, open_page, set_fault, wait_for_text, wait_for_texts
from tests.support.browser import Browser
from tests.support.objects import container, deployment, pod, with_kind
from tests.support.servers import ADMIN_TOKEN, CLONE, Server, admin_token_file, running_server

PODS = "/api/v1/namespaces/default/pods"


def script(name: str, text: str) -> JsonObject:
    return container(name=name, image="busybox", command=["sh", "-c", text])


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Yield a server with unusual pods on `linux-0`, and whose `linux-1` has failed."""
    options = ("--profile", "kubernetes", "--nodes", "linux=2", "--clock", "virtual")
    with running_server(tmp_path_factory.mktemp("agreement"), *options) as running, closing(running.http()) as api:
        sleeper = script("main", "sleep 9999")
        specs: dict[str, JsonObject] = {
            "mixed": {"containers": [script("a", "echo fine"), script("b", "echo broken; exit 1")]},
            "sidecar": {
                "containers": [sleeper],
                "initContainers": [sleeper | {"name": "s", "restartPolicy": "Always"}],
            },
            "init": {"containers": [sleeper], "initContainers": [sleeper | {"name": "i"}]},
        }
        for name, spec in specs.items():
            api.post(PODS, pod(name, spec={**spec, "nodeName": "linux-0", "restartPolicy": "Never"}))
        template = {"spec": {"containers": [script("c", "true")], "restartPolicy": "Never"}}
        job = {"metadata": {"name": "queue"}, "spec": {"parallelism": 3, "template": template}}
        api.post("/apis/batch/v1/namespaces/default/jobs", job)
        advance(api, "30s")
        set_fault(api, "linux-1", "stopped")
        advance(api, "1m")
        yield running


@pytest.mark.parametrize(
    ("name", "state"),
    [("mixed", "Error, 0/2 ready"), ("sidecar", "Running, 2/2 ready"), ("init", "Init:0/1, 0/1 ready")],
)
def test_pod_has_the_status_and_ready_count_of_kubectl(browser: Browser, server: Server, name: str, state: str) -> None:
    open_page(browser, server.url, query=f"selected=pod/default/{name}")
    assert browser.text("#details-state") == state
    row = f"#boards .pods li:has([data-ref='pod/default/{name}'])"
    assert "{}, {} ready".format(*browser.texts(f"{row} :is(.phase, .ready)")) == state


def test_job_has_the_headline_of_why(browser: Browser, server: Server) -> None:
    open_page(browser, server.url)
    assert browser.text(f"{item('job/default/queue')} .amount") == "Complete, 3 succeeded, 0 active, 0 failed"
    assert browser.text(f"{item('job/default/queue')} p") == "Job"


def test_log_opens_on_the_failing_container(browser: Browser, server: Server) -> None:
    open_page(browser, server.url, query="selected=pod/default/mixed&tab=logs")
    assert browser.text("#details-body").strip() == "broken"


def test_log_opens_on_the_init_container_that_runs(browser: Browser, server: Server) -> None:
    open_page(browser, server.url, query="selected=pod/default/init&tab=logs")
    assert browser.text("#log-source :checked") == "i"


def test_log_does_not_open_on_a_sidecar(browser: Browser, server: Server) -> None:
    open_page(browser, server.url, query="selected=pod/default/sidecar&tab=logs")
    assert browser.text("#log-source :checked") == "main"


def test_messages_of_a_status_are_shown_as_by_a_terminal(browser: Browser, server: Server) -> None:
    message = "\x1b[31m10%\r99%\x1b[0m"
    status = {"message": message, "conditions": [{"type": "Flashed", "status": "False", "message": message}]}
    with closing(server.http()) as api:
        api.post(PODS, pod("flash", spec={"nodeName": "absent"}))
        api("PATCH", f"{PODS}/flash/status", {"status": status})
        open_page(browser, server.url, query="selected=pod/default/flash")
        texts = browser.texts("#details-body :is(dd, td)")
        api("DELETE", f"{PODS}/flash?gracePeriodSeconds=0")
    assert texts.count("99%") == 2


def test_events_show_their_namespace(browser: Browser, server: Server) -> None:
    open_page(browser, server.url)
    assert "job/queue in default" in browser.texts("#events .about")


@pytest.mark.parametrize(
    ("query", "nodes"),
    [
        ("", ["linux-0", "linux-1"]),
        ("NotReady", ["linux-1"]),
        ("not ready", ["linux-1"]),
        ("Ready", ["linux-0"]),
        ("powered off", ["linux-1"]),
        ("stopped", ["linux-1"]),
        ("os=linux,hostname!=linux-1", ["linux-0"]),
        ("Init:0/1", ["linux-0"]),
    ],
)
def test_filter_finds_states(browser: Browser, server: Server, query: str, nodes: list[str]) -> None:
    open_page(browser, server.url, query=f"filter={query}")
    assert browser.texts("#boards h3") == nodes


def test_kubernetes_preview_leaves_the_daemon_pods_of_boards_alone(browser: Browser) -> None:
    with Cluster(clock="virtual") as cluster:
        cluster.apply(CLONE / "manifests" / "sensor.yaml")
        cluster.advance("30s")
        open_page(browser, cluster.url)
        browser.type("#manifest", json.dumps(with_kind("Pod", pod("a"))))
        browser.click("#profile [value=kubernetes]")
        browser.click("#preview-form button")
        wait_for_text(browser, "#preview-status", "Yes: 1 pod would be placed")
        assert "deleted" not in browser.text("#placements")


def test_administrator_of_a_namespace_can_choose_it(browser: Browser, tmp_path: Path) -> None:
    tokens = admin_token_file(tmp_path)
    tokens.write_text(f"{tokens.read_text()}ben-token,ben,2,developers\n")
    options = ("--profile", "kubernetes", "--clock", "virtual", "--authorization-mode=RBAC", f"--token-file={tokens}")
    with running_server(tmp_path, *options, token=ADMIN_TOKEN) as server, closing(server.http()) as api:
        api.post("/api/v1/namespaces", {"metadata": {"name": "dev"}})
        binding = {"metadata": {"name": "developers"}, "roleRef": {"kind": "ClusterRole", "name": "admin"}}
        subjects = [{"kind": "Group", "name": "developers"}]
        api.post("/apis/rbac.authorization.k8s.io/v1/namespaces/dev/rolebindings", {**binding, "subjects": subjects})
        api.post("/apis/apps/v1/namespaces/dev/deployments", deployment("web", 2))
        advance(api, "30s")
        open_page(browser, server.url, "denied", query="selected=deployment/dev/web")
        browser.type("#token", "ben-token")
        browser.press(Keys.ENTER)
        wait_for_texts(browser, "#details-body .phase", ["Running", "Running"])
        browser.click("#close-details")
        browser.type("#namespace", "dev")
        browser.press(Keys.ENTER)
        browser.wait("document.body?.dataset.connection === 'live'")
        assert browser.texts("#pod-list .phase") == ["Running", "Running"]
        wait_for_text(browser, "#workloads", "2 of 2 replicas ready")
        assert browser.current_url.endswith("?namespace=dev")
