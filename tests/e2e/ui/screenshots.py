"""Regenerate the screenshots in README.md and docs/how-to/ui.md with `python -m tests.e2e.ui.screenshots`."""

from __future__ import annotations

import sys
import tempfile
from contextlib import closing
from pathlib import Path
from typing import Any

import yaml

from tests.e2e.ui.helpers import advance, open_page, wait_for_text
from tests.support.browser import Browser, start_browser
from tests.support.http import Http
from tests.support.objects import container, pod_template
from tests.support.servers import CLONE, running_server

PICTURES = CLONE / "docs" / "pictures"
SIZE = (1240, 980)
OPTIONS = ("--nodes", "4", "--clock", "virtual", "--seed", "1")
LARGE_OPTIONS = ("--profile", "kubernetes", "--nodes", "500", "--clock", "virtual", "--seed", "1")
PREVIEW_MANIFEST = """\
apiVersion: v1
kind: Pod
metadata: {name: echo}
spec:
  containers:
  - name: echo
    image: wasm://embedded/echo
    resources:
      requests: {memory: 64Ki, esp32.io/psram: 1Mi}
"""


def populate(api: Http) -> None:
    """Create running pods, a pending pod and a failed node."""
    for name in ("blinky", "sensor", "oversized-pod"):
        for document in yaml.safe_load_all((CLONE / f"manifests/{name}.yaml").read_text(encoding="utf-8")):
            api.post(_path(document), document)
    advance(api, "30s")
    api("PATCH", "/api/v1/nodes/esp32-node-03", {"metadata": {"annotations": {"sim.kube32.io/fault": "stopped"}}})
    advance(api, "60s")


def populate_large(api: Http) -> str:
    """Create a Deployment, two failed nodes and a cordoned one. Return the name of a failed node."""
    template = pod_template("web", containers=[container(image="nginx", resources={"requests": {"cpu": "1"}})])
    spec = {"replicas": 180, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    api.post("/apis/apps/v1/namespaces/default/deployments", {"metadata": {"name": "web"}, "spec": spec})
    advance(api, "20s")
    names = [pod["spec"]["nodeName"] for pod in api.get("/api/v1/pods?limit=3")["items"]]
    for name, fault in zip(names, ("stopped", "partitioned"), strict=False):
        api("PATCH", f"/api/v1/nodes/{name}", {"metadata": {"annotations": {"sim.kube32.io/fault": fault}}})
    api("PATCH", f"/api/v1/nodes/{names[2]}", {"spec": {"unschedulable": True}})
    advance(api, "60s")
    return str(names[0])


def _path(document: dict[str, Any]) -> str:
    group = document["apiVersion"]
    return f"/{'apis' if '/' in group else 'api'}/{group}/namespaces/default/{document['kind'].lower()}s"


def take_screenshot(browser: Browser, url: str, theme: str) -> bytes:
    browser.emulate(prefers_color_scheme=theme, prefers_reduced_motion="reduce")
    browser.get(f"{url}/ui/")
    browser.wait("document.body.dataset.connection === 'live' && document.querySelectorAll('#waiting li').length === 1")
    browser.wait("document.querySelector('#workloads li') && document.querySelector('#hints p')")
    browser.run("document.querySelector('#manifest').value = arguments[0]", PREVIEW_MANIFEST)
    browser.click("#preview-form button")
    browser.wait("document.querySelector('#preview-status').innerText !== 'Loading…'")
    browser.run(
        "document.activeElement.blur(); document.querySelector('#placements details')?.setAttribute('open', '')"
    )
    browser.run("scrollTo(0, 0)")
    return browser.get_screenshot_as_png()


def main(folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        with start_browser(directory / "profile", *SIZE) as browser:
            with running_server(directory, *OPTIONS) as server, closing(server.http()) as api:
                populate(api)
                (folder / "ui-light.png").write_bytes(take_screenshot(browser, server.url, "light"))
            (directory / "large").mkdir()
            with running_server(directory / "large", *LARGE_OPTIONS) as server, closing(server.http()) as api:
                failed = populate_large(api)
                browser.emulate(prefers_color_scheme="dark")
                open_page(browser, server.url, query=f"selected=node/{failed}")
                wait_for_text(browser, "#details-body", "Power off")
                (folder / "ui-dark.png").write_bytes(browser.get_screenshot_as_png())


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else PICTURES)
