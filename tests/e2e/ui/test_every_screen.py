"""Test at four widths and in each profile that controls stay in place, and that the page says what the commands say."""

import json
from collections.abc import Iterator
from contextlib import closing

import pytest
from selenium.webdriver import Keys

from kube32_sim.apimachinery.types import JsonObject
from tests.e2e.ui.helpers import (
    FIND_OVERFLOW,
    advance,
    open_page,
    resize,
    sign_in,
    wait_for_texts,
)
from tests.support.browser import Browser
from tests.support.objects import container, deployment, pod, pod_template, service, with_kind
from tests.support.servers import ADMIN_TOKEN, Server, admin_token_file, running_server

CORE = "/api/v1/namespaces/default"
IMAGE = "wasm://embedded/echo"
SETUPS = {
    "kube32": ("--nodes", "6", "--board", "generic"),
    "strict": ("--nodes", "6", "--board", "generic", "--strict"),
    "kubernetes": ("--nodes", "6", "--profile", "kubernetes"),
}
LONG_LABEL = "x" * 63
LONG_NAME = ".".join([LONG_LABEL] * 4)[:253]


@pytest.fixture(scope="module", params=SETUPS)
def server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Yield a server that needs a token. Its pod logs a counter, and has almost the longest name that can start."""
    directory = tmp_path_factory.mktemp("screens")
    options = (*SETUPS[request.param], "--clock", "virtual", "--token-file", str(admin_token_file(directory)))
    with running_server(directory, *options, token=ADMIN_TOKEN) as running, closing(running.http()) as api:
        log = {"sim.kube32.io/log": "\x1b[?25l\r1\r2\r3 <b>rows</b> copied\x1b[K"}
        untouched = api.get("/api/v1/nodes")["items"][1]["metadata"]["name"]
        spec = {"nodeName": untouched, "containers": [container(image=IMAGE)]}
        api.post(f"{CORE}/pods", pod(LONG_NAME[:200], labels={"app": "web"}, annotations=log, spec=spec))
        api.post(f"{CORE}/services", service("web", {"app": "web"}))
        api.post(f"{CORE}/services", service("typo", {"app": "wbe"}))
        alias = {"type": "ExternalName", "externalName": LONG_NAME}
        api.post(f"{CORE}/services", {"metadata": {"name": "alias"}, "spec": alias})
        about = {"kind": "Service", "namespace": "default", "name": "web"}
        api.post(f"{CORE}/events", {"metadata": {"name": "lines"}, "involvedObject": about, "message": "one\n  two"})
        advance(api, "20s")
        yield running


@pytest.fixture(params=[320, 390, 1024, 1440])
def screen(request: pytest.FixtureRequest, browser: Browser, server: Server) -> Browser:
    """Return a window of some width, in which the administrator has signed in."""
    resize(browser, request.param)
    sign_in(browser, server.url, ADMIN_TOKEN)
    return browser


def list_cards(browser: Browser) -> list[str]:
    """Return the names of all cards. One that is out of sight has no `innerText`."""
    return list(browser.run("return [...document.querySelectorAll('#boards h3')].map((e) => e.textContent)"))


def preview(browser: Browser, obj: JsonObject) -> str:
    browser.run("document.querySelector('#manifest').value = arguments[0]", json.dumps(obj))
    browser.run("document.querySelector('#preview-form').requestSubmit()")
    browser.wait("document.querySelector('#preview-status').innerText !== 'Loading…'")
    return browser.text("#preview-status")


def test_verdicts_are_those_of_the_commands(screen: Browser, server: Server) -> None:
    open_page(screen, server.url)
    assert screen.texts("#services [data-tone=bad] :is(a, .amount)") == ["typo", "no ready endpoints"]
    # A board refuses a pod for its memory, and a Linux node for its missing ConfigMap.
    needs = {"envFrom": [{"configMapRef": {"name": LONG_LABEL}}], "resources": {"requests": {"memory": "50Mi"}}}
    template = pod_template("a", containers=[container(image=IMAGE, **needs)], nodeName=list_cards(screen)[0])
    assert preview(screen, with_kind("Deployment", deployment("a", 2, template=template))).startswith("No: 2 of 2 pods")
    assert len(screen.texts("#placements [data-result=DoesNotStart]")) == 2
    assert screen.run(FIND_OVERFLOW) == []
    assert preview(screen, with_kind("Service", service("web", {"app": "wbe"}))).startswith("No: ")
    named = service("more", {"app": "web"})
    named["spec"]["ports"][0]["name"] = "http"  # Otherwise, a strict server warns.
    assert preview(screen, with_kind("Service", named)) == "Yes: no pod would change."


def test_log_keeps_its_meaning_and_sign_out_leaves_nothing(screen: Browser, server: Server) -> None:
    open_page(screen, server.url, query="selected=service/default/web&tab=events")
    assert "one\n  two" in screen.texts("#details-body p")
    screen.click("#close-details")
    preview(screen, with_kind("Pod", pod("secret-plan")))
    screen.run("document.querySelector('#boards .pod').click()")
    screen.click("#tab-logs")
    wait_for_texts(screen, "#details-body pre", ["3 <b>rows</b> copied\n"])
    assert screen.run("return document.querySelector('#details-body').clientHeight") > 200
    screen.run("document.querySelector('#forget').focus()")
    screen.press(Keys.ENTER)
    screen.wait("document.body?.dataset.connection === 'denied'")
    left = screen.run(
        "return document.documentElement.outerHTML + location + document.querySelector('#manifest').value"
    )
    assert [text for text in (LONG_LABEL, "secret-plan", "esp32-node", "linux-", "typo") if text in left] == []


@pytest.mark.parametrize("server", ["kubernetes"], indirect=True)
def test_long_names_stay_in_their_boxes(screen: Browser, server: Server) -> None:
    for query in ("", "selected=service/default/web", "selected=service/default/alias&tab=why"):
        open_page(screen, server.url, query=query)
        assert screen.run(FIND_OVERFLOW) == [], query
    assert screen.run("return document.querySelector('header').offsetHeight < 60 || innerWidth < 1024")
