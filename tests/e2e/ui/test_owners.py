"""Test that the dashboard finds a workload's pods, and a pod's workloads, by the UIDs in their ownerReferences."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.e2e.ui.helpers import ECHO, FIND_OVERFLOW, SETUPS, advance, open_page, resize, wait_for_text
from tests.support.browser import Browser
from tests.support.http import Http
from tests.support.objects import container, deployment, job, pod, pod_template, workload
from tests.support.servers import Server, running_server

CORE = "/api/v1/namespaces/default"
APPS = "/apis/apps/v1/namespaces/default"
BATCH = "/apis/batch/v1/namespaces/default"
WIDTHS = {"kube32": 320, "kubernetes": 390, "0.2-strict": 1280}
LONG_NAMES = {"kube32": "w" * 200, "kubernetes": "w" * 253, "0.2-strict": "w" * 45}
WITH_REPLICA_SETS = pytest.mark.parametrize("setup", ["kubernetes", "0.2-strict"], indirect=True)


def build_template(app: str, **spec: object) -> JsonObject:
    template = pod_template(app, containers=[container(image=ECHO)], **spec)
    template["metadata"]["annotations"] = {"sim.kube32.io/log": f"log of {app}"}
    return template


def refer_to(owner: JsonObject) -> JsonObject:
    identity = {name: owner["metadata"][name] for name in ("name", "uid")}
    return {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "controller": True, **identity}


@pytest.fixture(scope="module", params=SETUPS)
def setup(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def server(setup: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with running_server(tmp_path_factory.mktemp("owners"), *SETUPS[setup], "--clock", "virtual") as running:
        yield running


@pytest.fixture
def api(server: Server, browser: Browser, setup: str) -> Iterator[Http]:
    resize(browser, WIDTHS[setup])
    with closing(server.http()) as client:
        yield client


def list_owners(browser: Browser) -> list[str]:
    """Return the kinds of the owners that the Status tab links to."""
    wait_for_text(browser, "#details-body", "Container c")
    return [text.split()[0] for text in browser.texts("#details-body .owners a")]


def test_deployment_with_a_long_name_and_its_pod_lead_to_each_other(
    browser: Browser, server: Server, api: Http, setup: str
) -> None:
    name = LONG_NAMES[setup]
    api.post(f"{APPS}/deployments", deployment("long", template=build_template("long")) | {"metadata": {"name": name}})
    advance(api, "10s")
    open_page(browser, server.url, query=f"selected=deployment/default/{name}")
    assert browser.texts("#details-body .phase") == ["Running"]
    browser.click("#details-body .pod")
    assert list_owners(browser) == (["Deployment"] if setup == "kube32" else ["ReplicaSet", "Deployment"])
    assert browser.run(FIND_OVERFLOW) == []
    browser.click("#details-body .owners li:last-child a")
    wait_for_text(browser, "#details-state", "1 of 1 replica ready")


@WITH_REPLICA_SETS
def test_cron_job_has_the_pods_of_the_jobs_that_it_owns_and_no_others(
    browser: Browser, server: Server, api: Http
) -> None:
    template = build_template("manual", restartPolicy="Never")
    spec = {"schedule": "0 3 1 6 *", "jobTemplate": {"spec": {"template": template}}}
    cron_job = api.post(f"{BATCH}/cronjobs", {"metadata": {"name": "backup"}, "spec": spec})
    metadata = {"name": "by-hand", "ownerReferences": [refer_to(cron_job)]}  # as `kubectl create job --from` does
    api.post(f"{BATCH}/jobs", job("", template) | {"metadata": metadata})
    api.post(f"{BATCH}/jobs", job("backup-20270109", build_template("unrelated", restartPolicy="Never")))
    advance(api, "10s")
    open_page(browser, server.url, query="selected=cronjob/default/backup&tab=logs")
    assert browser.text("#details-body").strip() == "log of manual"
    assert len(browser.texts("#log-source option")) == 1


@pytest.mark.parametrize("setup", ["kubernetes"], indirect=True)  # A strict server does not orphan.
def test_replica_set_is_listed_and_owns_its_pod_once_its_deployment_is_gone(
    browser: Browser, server: Server, api: Http
) -> None:
    api.post(f"{APPS}/deployments", deployment("web", template=build_template("web")))
    advance(api, "10s")
    rows = "#workloads [data-ref^='replicaset/']"
    open_page(browser, server.url)
    assert browser.texts(rows) == []
    api("DELETE", f"{APPS}/deployments/web?propagationPolicy=Orphan")
    advance(api, "10s")
    wait_for_text(browser, rows, "web-")
    browser.click(rows)
    wait_for_text(browser, "#details-body", "Running")
    browser.click("#details-body .pod")
    assert list_owners(browser) == ["ReplicaSet"]
    assert "Deployment" not in browser.text("#details-body")


@WITH_REPLICA_SETS
def test_stateful_set_has_its_pod_and_its_why(browser: Browser, server: Server, api: Http) -> None:
    api.post(f"{APPS}/statefulsets", workload("db", serviceName="db", template=build_template("db")))
    advance(api, "10s")
    open_page(browser, server.url, query="selected=statefulset/default/db")
    assert browser.texts("#details-body .pod") == ["db-0"]
    browser.click("#tab-why")
    wait_for_text(browser, "#details-body", "1 of 1 replica ready")


@pytest.mark.parametrize("setup", ["kubernetes"], indirect=True)
def test_replication_controller_is_listed_with_its_pod(browser: Browser, server: Server, api: Http) -> None:
    api.post(f"{CORE}/replicationcontrollers", {"metadata": {"name": "a"}, "spec": {"template": build_template("a")}})
    advance(api, "10s")
    open_page(browser, server.url, query="selected=replicationcontroller/default/a")
    assert browser.texts("#details-body .phase") == ["Running"]
    assert browser.texts("#workloads [data-ref^='replicationcontroller/']") == ["a"]


def test_name_of_a_predecessor_or_of_another_group_is_no_link(browser: Browser, tmp_path: Path) -> None:
    with running_server(tmp_path, "--controllers", "none") as server, closing(server.http()) as api:
        successor = refer_to(api.post(f"{APPS}/deployments", deployment("web")))
        foreign = {**successor, "apiVersion": "example.com/v1", "uid": "other", "controller": False}
        api.post(f"{CORE}/pods", pod("stray", ownerReferences=[successor | {"uid": "earlier"}, foreign]))
        open_page(browser, server.url, query="selected=pod/default/stray")
        assert browser.texts(".owners li") == ["Deployment web (deleted)", "Deployment web"]
        assert browser.texts(".owners a") == []
        open_page(browser, server.url, query="selected=deployment/default/web")
        assert "Pods 0" in browser.texts("#details-body h3")
