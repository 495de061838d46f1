"""Tests for the UI's handling of watch events, disconnects, errors and hostile data."""

import json
from pathlib import Path

import pytest
from selenium.webdriver import Keys

from kube32_sim.apimachinery.types import JsonObject
from tests.e2e.ui.helpers import XSS, open_page, sign_in, wait_for_text, watched_node
from tests.support import objects
from tests.support.browser import Browser
from tests.support.fake_api import FakeApi
from tests.support.ports import reserve_port
from tests.support.servers import ADMIN_TOKEN, admin_token_file, killable_server, running_server


def watched_pod(name: str, revision: int = 1, *, on: str = "", message: str = "") -> JsonObject:
    """Build a pod as a watch delivers it: running on the node `on`, or pending because of `message`."""
    conditions = [{"type": "PodScheduled", "status": "False", "message": message}] if message else []
    spec = {"nodeName": on, "containers": [{"name": "c"}]}
    status = {"phase": "Running" if on else "Pending", "conditions": conditions}
    metadata = {"uid": name, "resourceVersion": str(revision), "creationTimestamp": "2026-01-01T00:00:00Z"}
    return objects.pod(name, namespace="default", spec=spec, status=status, **metadata)


def wait_for_boards(browser: Browser, *expected: str) -> None:
    encoded = json.dumps(json.dumps(expected, separators=(",", ":")))
    browser.wait(
        f"JSON.stringify([...document.querySelectorAll('#boards h3')].map((e) => e.textContent)) === {encoded}"
    )


def test_server_data_is_not_rendered_as_html(browser: Browser, fake: FakeApi) -> None:
    spec = {"taints": [{"key": XSS, "value": XSS, "effect": "NoSchedule"}]}
    bad = watched_node(XSS, spec=spec)
    bad["metadata"] |= {"labels": {"kube32.io/board": XSS, XSS: XSS}, "annotations": {"sim.kube32.io/fault": XSS}}
    bad["status"]["conditions"].append({"type": XSS, "status": "True", "reason": XSS, "message": XSS})
    bad["status"]["allocatable"] = {"memory": XSS}
    event = {"metadata": {"uid": "e", "resourceVersion": "1"}, "involvedObject": {"kind": XSS, "name": XSS}}
    fake.objects = {
        "nodes": [bad],
        "pods": [watched_pod(XSS, on=XSS), watched_pod(f"{XSS}2", message=XSS)],
        "events": [{**event, "type": "Warning", "reason": XSS, "message": XSS, "lastTimestamp": XSS}],
    }
    open_page(browser, fake.url)
    wait_for_boards(browser, XSS)
    browser.wait(f"document.querySelector('#waiting').textContent.includes({json.dumps(XSS)})")
    node_result = {"name": XSS, "feasible": False, "reason": XSS, "detail": XSS}
    placement = {"pod": XSS, "namespace": XSS, "result": "NotPlaced", "message": XSS, "nodes": [node_result]}
    status = {"placements": [placement], "warnings": [XSS], "problems": [f"{XSS}2"]}
    fake.responses["POST", "/apis/sim.kube32.io/v1alpha1/schedulingpreviews"] = 200, {"status": status}
    browser.type("#manifest", "kind: Pod")
    browser.click("#preview-form button")
    browser.wait("document.querySelector('#placements table')")
    fake.send("pods", "MODIFIED", watched_pod(f"{XSS}2", 2, message=XSS + "again"))
    browser.wait("document.querySelector('#waiting').textContent.includes('again')")
    assert browser.run("return window.hurt ?? 0") == 0
    assert browser.run("return document.querySelectorAll('main img, main script').length") == 0
    assert browser.text("#placements td:last-child").startswith(XSS)


def test_trusted_types_policy_blocks_inner_html(browser: Browser, fake: FakeApi) -> None:
    open_page(browser, fake.url)
    error = browser.run("try { document.body.innerHTML = '<b>x</b>'; return ''; } catch (e) { return e.name; }")
    assert error == "TypeError"
    browser.drain_console()  # discard the expected violation message


def test_watch_events_update_board_list(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node("a"), watched_node("c")]
    open_page(browser, fake.url)
    wait_for_boards(browser, "a", "c")
    fake.send("nodes", "ADDED", watched_node("b", 11))
    wait_for_boards(browser, "a", "b", "c")
    fake.send("nodes", "DELETED", watched_node("c", 12))
    wait_for_boards(browser, "a", "b")


def test_watch_that_ends_early_is_not_resumed(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node("old")]
    open_page(browser, fake.url)
    fake.objects["nodes"] = [watched_node("new")]
    fake.end("nodes")
    wait_for_boards(browser, "new")


def test_expired_watch_triggers_relist(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node("old")]
    open_page(browser, fake.url)
    wait_for_boards(browser, "old")
    fake.objects["nodes"] = [watched_node("new")]
    fake.send("nodes", "ERROR", {"kind": "Status", "code": 410, "reason": "Expired", "message": "too old"})
    wait_for_boards(browser, "new")
    browser.wait("document.body?.dataset.connection === 'live'")


def test_page_shows_disconnect_and_reloads_from_new_server(browser: Browser, tmp_path: Path) -> None:
    (tmp_path / "second").mkdir()
    port = str(reserve_port())
    with killable_server(tmp_path, "--port", port, "--nodes", "1") as first:
        open_page(browser, first.url)
        wait_for_boards(browser, "esp32-node-01")
    browser.wait("document.body?.dataset.connection === 'lost'")
    browser.wait("document.querySelector('#connection').innerText.startsWith('Disconnected')")
    assert browser.texts("#boards h3") == ["esp32-node-01"], "the last known state stays visible"
    with running_server(tmp_path / "second", "--port", port, "--nodes", "linux=1"):
        browser.wait("document.body?.dataset.connection === 'live'")
        wait_for_boards(browser, "linux-0")


def test_forbidden_user_is_prompted_for_token(browser: Browser, tmp_path: Path) -> None:
    options = ("--nodes", "1", "--token-file", str(admin_token_file(tmp_path)))
    with running_server(tmp_path, *options, token=ADMIN_TOKEN) as server:
        open_page(browser, server.url, "denied")
        browser.wait("document.querySelector('#connection').innerText === 'Access denied'")
        assert browser.text("#access-status").startswith("This server needs a token.")
        browser.type("#token", "wrong")
        browser.press(Keys.ENTER)
        browser.wait("document.querySelector('#access-status').innerText.includes('rejected the token')")
        assert "Signed in" not in browser.text("#access")
        browser.type("#token", ADMIN_TOKEN)
        browser.press(Keys.ENTER)
        wait_for_boards(browser, "esp32-node-01")
        assert browser.run("return JSON.stringify(localStorage)").count(ADMIN_TOKEN) == 0
        assert browser.run("return document.querySelector('#token').value") == ""
        open_page(browser, server.url)  # the token survives a reload
        browser.click("#forget")
        browser.wait("document.body?.dataset.connection === 'denied'")
        wait_for_boards(browser)


def test_boards_stay_visible_when_pods_are_forbidden(browser: Browser, fake: FakeApi) -> None:
    fake.objects["nodes"] = [watched_node("a")]
    open_page(browser, fake.url)
    wait_for_boards(browser, "a")
    fake.list_error = 403, {"kind": "Status", "code": 403, "message": "pods are not for you"}
    fake.end("pods")
    wait_for_text(browser, "#scope", "You may not list pods in all namespaces.")
    browser.wait("document.body.dataset.connection === 'live'")
    assert browser.texts("#boards h3") == ["a"]


@pytest.mark.parametrize("text", ["kind: Pod\nmetadata: {name: a}\n", '{"kind": "Pod", "metadata": {"name": "a"}}'])
def test_preview_submits_manifest_and_shows_placements(browser: Browser, fake: FakeApi, text: str) -> None:
    path = "/apis/sim.kube32.io/v1alpha1/schedulingpreviews"
    nodes = [
        {"name": "a", "feasible": True, "score": 81},
        {"name": "b", "feasible": False, "reason": "full", "score": 0},
    ]
    placement = {"pod": "a", "namespace": "default", "node": "a", "result": "Starts", "score": 81, "nodes": nodes}
    fake.responses["POST", path] = 200, {"status": {"placements": [placement]}}
    open_page(browser, fake.url)
    browser.run("document.querySelector('#manifest').value = arguments[0]", text)
    browser.run("document.querySelector('#profile').value = 'kestrel'")
    browser.click("#preview-form button")
    browser.wait("document.querySelector('#placements details')")
    assert browser.text("#preview-status") == "Yes: 1 pod would be placed and start. Nothing was created."
    assert browser.text("#placements summary").split("\n") == ["a → a", "score 81"]
    browser.click("#placements summary")
    assert browser.texts("#placements td") == ["81", "fits", "–", "full"]
    ((_, _, body),) = [request for request in fake.requests if request[1] == path]
    assert "kestrel" in body


def test_totals_show_placeholders_when_lists_are_forbidden(browser: Browser, fake: FakeApi) -> None:
    fake.list_error = 403, {"kind": "Status", "code": 403, "message": "not for you"}
    sign_in(browser, fake.url, "weak")
    open_page(browser, fake.url, "denied")
    assert browser.text("#access-status").startswith("not for you\n")
    assert browser.texts(".totals strong") == ["–"] * 4
    assert browser.run("return [...document.querySelectorAll('.empty')].filter((e) => e.offsetParent).length") == 0
