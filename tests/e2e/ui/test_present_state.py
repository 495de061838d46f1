"""Test that the details show a CronJob's latest run and a workload's claims, and that no caveat is hidden."""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.e2e.ui.helpers import (
    ECHO,
    FIND_OVERFLOW,
    advance,
    open_page,
    open_tab,
    resize,
    wait_for_text,
    wait_for_texts,
)
from tests.support.browser import Browser
from tests.support.objects import claim_manifest, container, pod, with_kind, workload
from tests.support.servers import Server, running_server

PODS = "/api/v1/namespaces/default/pods"
CRON_JOBS = "/apis/batch/v1/namespaces/default/cronjobs"
LIST_CUT_TEXTS = """
    const parts = [...document.querySelectorAll("#connection, .clock")];
    return parts.filter((part) => part.scrollWidth > part.clientWidth).map((part) => part.innerText);"""


def build_cron_spec(script: str) -> dict:
    spec = {"restartPolicy": "Never", "containers": [container(command=["sh", "-c", script])]}
    return {"schedule": "* * * * *", "jobTemplate": {"spec": {"backoffLimit": 0, "template": {"spec": spec}}}}


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Yield a server with a CronJob and a Job that have each failed once, and a StatefulSet that has a claim."""
    options = ("--firmware", "0.2", "--nodes", "generic=1", "--clock", "virtual")
    with running_server(tmp_path_factory.mktemp("present"), *options) as running, closing(running.http()) as api:
        mounting = container(image=ECHO, volumeMounts=[{"name": "data", "mountPath": "/data"}])
        database = workload("db", template=pod("db", labels={"app": "db"}, spec={"containers": [mounting]}))
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "64Ki"}}}
        templates = [{"metadata": {"name": "data"}, "spec": claim}]
        database["spec"] |= {"serviceName": "db", "volumeClaimTemplates": templates}
        api.post("/apis/apps/v1/namespaces/default/statefulsets", database)
        api.post(CRON_JOBS, {"metadata": {"name": "report"}, "spec": build_cron_spec("echo broken; exit 1")})
        retried = build_cron_spec("echo working; sleep 20")["jobTemplate"]["spec"] | {"backoffLimit": 1}
        api.post("/apis/batch/v1/namespaces/default/jobs", {"metadata": {"name": "retried"}, "spec": retried})
        advance(api, "5s")
        [first] = api.get(f"{PODS}?labelSelector=job-name%3Dretried")["items"]
        api("PATCH", f"{PODS}/{first['metadata']['name']}/status", {"status": {"phase": "Failed", "reason": "Evicted"}})
        advance(api, "65s")
        for script in ("echo older", "echo latest"):
            api("PATCH", f"{CRON_JOBS}/report", {"spec": build_cron_spec(script)})
            advance(api, "1m")
        yield running


@pytest.mark.parametrize("width", [320, 768, 1280])
def test_cron_job_opens_on_its_latest_run(browser: Browser, server: Server, width: int) -> None:
    resize(browser, width)
    open_page(browser, server.url, query="selected=cronjob/default/report&tab=logs")
    wait_for_text(browser, "#details-body pre", "latest")
    runs = [text.split(" · ")[:2] for text in browser.texts("#log-source option")]
    assert [state for _, state in runs] == ["Completed", "Completed", "Error"]
    assert len({time for time, _ in runs}) == 3
    assert browser.run(FIND_OVERFLOW) == []
    open_tab(browser, "why", "an earlier run has failed")
    assert "exited with code 1" not in browser.text("#details-body")


@pytest.mark.parametrize("width", [320, 768, 1280])
def test_job_opens_on_its_latest_pod(browser: Browser, server: Server, width: int) -> None:
    resize(browser, width)
    open_page(browser, server.url, query="selected=job/default/retried&tab=logs")
    wait_for_text(browser, "#details-body pre", "working")
    assert [text.split(" · ")[1] for text in browser.texts("#log-source option")] == ["Completed", "Evicted"]


def test_failures_that_were_made_up_for_raise_no_alarm(browser: Browser, server: Server) -> None:
    open_page(browser, server.url)
    wait_for_texts(browser, "#total-failing, #boards .badge", ["0", "Ready"])
    assert browser.texts("#workloads [data-tone=bad]") == []


@pytest.mark.parametrize("ref", ["statefulset/default/db", "pod/default/db-0"])
def test_claim_is_named_with_its_phase_and_its_board(browser: Browser, server: Server, ref: str) -> None:
    open_page(browser, server.url, query=f"selected={ref}")
    wait_for_texts(browser, ".claims li", ["data-db-0: Bound, 64Ki, on generic-0"])


@pytest.mark.parametrize("width", [320, 768, 1280])
def test_pending_panel_names_the_missing_storage_class(browser: Browser, tmp_path: Path, width: int) -> None:
    resize(browser, width)
    with running_server(tmp_path, "--profile=kubernetes", "--clock=virtual") as server, closing(server.http()) as api:
        api.post("/api/v1/namespaces/default/persistentvolumeclaims", claim_manifest("data", storageClassName="fast"))
        volume = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
        api.post("/api/v1/namespaces/default/pods", pod("db", spec={"volumes": [volume]}))
        advance(api, "5s")
        open_page(browser, server.url)
        wait_for_text(browser, "#hints", 'storageclass.storage.k8s.io "fast" not found')
        assert browser.text("#waiting p").endswith("unbound immediate PersistentVolumeClaims.")


def test_yes_with_warnings_does_not_look_clean(browser: Browser, server: Server) -> None:
    manifest = json.dumps(with_kind("Pod", pod("a", spec={"containers": [container(image=ECHO)]})))
    open_page(browser, server.url)
    tones = []
    for text in (manifest, manifest.replace("{", '{"kind": "Pod", ', 1)):
        browser.type("#manifest", text)
        browser.click("#preview-form button")
        browser.wait("document.querySelector('#preview-old').hidden")
        wait_for_text(browser, "#preview-status", "Yes: ")
        tones.append(browser.run("return document.querySelector('#preview-status').className"))
    assert tones == ["good", "warning"]
    assert browser.text("#preview-status").endswith("But see 1 warning:")


def test_preview_of_a_lone_cron_job_says_that_it_would_run(browser: Browser, server: Server) -> None:
    cron_job = {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "new"}}
    open_page(browser, server.url)
    browser.type("#manifest", json.dumps(cron_job | {"spec": build_cron_spec("true")}))
    browser.click("#preview-form button")
    wait_for_text(browser, "#preview-status", "Yes: 1 CronJob would run.")
    assert "CronJob default/new" in browser.text("#placements")


@pytest.mark.parametrize("width", [390, 961, 1100, 1280])
def test_header_cuts_no_text_while_disconnected(browser: Browser, server: Server, width: int) -> None:
    resize(browser, width)
    open_page(browser, server.url)
    browser.wait("document.querySelector('#now').dateTime !== ''")
    browser.run("window.fetch = () => Promise.reject(new TypeError('offline'))")
    browser.wait("document.body.dataset.connection === 'lost'")
    assert browser.run(LIST_CUT_TEXTS) == []
