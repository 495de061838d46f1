"""Build objects for the web UI tests and open the page."""

import json
from typing import Any

from tests.support import objects, programs
from tests.support.browser import Browser
from tests.support.fake_api import JsonObject
from tests.support.http import Http

# A browser test is costly, so each subject pairs these servers with three widths, and each subject does so differently.
SETUPS = {
    "kube32": ("--board", "generic"),
    "kubernetes": ("--profile", "kubernetes"),
    "0.2-strict": ("--board", "generic", "--firmware", "0.2", "--strict"),
}
ECHO = "wasm://embedded/echo"
FIND_OVERFLOW = """
    const boxes = [document.documentElement, ...document.querySelectorAll("main section, #details-body, .board")];
    const overflowing = boxes.filter((box) => box.scrollWidth > box.clientWidth);
    return overflowing.map((box) => box.id || box.innerText.slice(0, 40));"""

XSS = '<img src=x onerror="window.hurt=1"><script>window.hurt=2</script>"\'`${1}</li>&amp;'

DELAY_REQUESTS = """
    const realFetch = window.fetch;
    const released = new Promise((resolve) => { window.release = resolve; });
    window.fetch = (url, options) => released.then(() => realFetch(url, options));"""


def open_page(browser: Browser, url: str, state: str = "live", *, query: str = "") -> Browser:
    browser.get(f"{url}/ui/?{query}" if query else f"{url}/ui/")
    browser.wait(f"document.body?.dataset.connection === '{state}'")
    for name in ("services", "workloads"):  # A list that loads later would move what the test is about to click.
        browser.wait(f"document.querySelector(':is(#{name}, #{name}-note):not(:empty)')")
    browser.run("await new Promise(requestAnimationFrame)")  # The page draws listed objects in the next frame.
    return browser


def resize(browser: Browser, width: int, height: int = 667, *, mobile: bool = False) -> None:
    """Set the size of the window until the test ends."""
    metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": mobile}
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)


def sign_in(browser: Browser, url: str, token: str) -> None:
    """Store a token for the next page that is opened."""
    browser.get(f"{url}/ui/icon.svg")
    browser.run("sessionStorage.setItem('kube32-sim-token', arguments[0])", token)


def item(ref: str) -> str:
    """Return the selector of an object's tile, card or row."""
    return f":is(.tile, .board, .summary):has([data-ref='{ref}'])"


def wait_for_text(browser: Browser, selector: str, text: str) -> None:
    browser.wait(f"document.querySelector({json.dumps(selector)})?.innerText.includes({json.dumps(text)})")


def open_tab(browser: Browser, tab: str, text: str) -> None:
    """Open a tab of the detail view and wait until it shows `text`."""
    browser.click(f"#tab-{tab}")
    wait_for_text(browser, "#details-body", text)


def find_violations(browser: Browser) -> dict[str, list[str]]:
    """Run axe-core on the page and return the offending elements by rule."""
    programs.node()  # installs axe-core if needed
    browser.run((programs.NODE_PROJECT / "node_modules/axe-core/axe.min.js").read_text(encoding="utf-8"))
    violations = browser.run("return (await axe.run(document, { resultTypes: ['violations'] })).violations")
    return {violation["id"]: [element["html"][:200] for element in violation["nodes"]] for violation in violations}


def advance(api: Http, duration: str) -> None:
    api.post("/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance", {"spec": {"duration": duration}})


def set_fault(api: Http, name: str, fault: str | None) -> None:
    api("PATCH", f"/api/v1/nodes/{name}", {"metadata": {"annotations": {"sim.kube32.io/fault": fault}}})


def renew_lease(api: Http, name: str) -> None:
    """Renew a node's 15-second Lease at the cluster's time, as a kubelet script does."""
    now = api.get("/apis/sim.kube32.io/v1alpha1/clocks/cluster")["status"]["now"]
    lease = {"metadata": {"name": name}, "spec": {"leaseDurationSeconds": 15, "renewTime": now}}
    api("PUT", f"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}", lease)


def watched_node(name: str, revision: int = 1, **fields: Any) -> JsonObject:
    """Build a board's Node with a resource version, as a list or watch returns it."""
    ready = {"type": "Ready", "status": "True", "reason": "", "message": ""}
    amounts = {"memory": "300Ki", "esp32.io/gpio": "30"}
    metadata = {"resourceVersion": str(revision), "labels": {"kube32.io/board": "esp32"}}
    body = objects.node(name, metadata=metadata, conditions=[ready], capacity=amounts, allocatable=amounts)
    return {**body, "spec": {}, **fields}


def wait_for_texts(browser: Browser, selector: str, expected: list[str]) -> None:
    texts = f"[...document.querySelectorAll({json.dumps(selector)})].map((e) => e.innerText)"
    browser.wait(f"{texts}.join('|') === {json.dumps('|'.join(expected))}")
