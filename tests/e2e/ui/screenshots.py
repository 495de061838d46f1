"""Regenerate the screenshots in docs/how-to/ui.md with `python -m tests.e2e.ui.screenshots`."""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml

from tests.support.browser import Browser, start_browser
from tests.support.http import Http
from tests.support.servers import CLONE, running_server

PICTURES = CLONE / "docs" / "pictures"
SIZE = (1240, 860)
OPTIONS = ("--nodes", "4", "--clock", "virtual", "--seed", "1")
CLOCK = "/apis/sim.kube32.io/v1alpha1/clocks/cluster"
PREVIEW_MANIFEST = """\
apiVersion: v1
kind: Pod
metadata: {name: camera}
spec:
  containers:
  - name: camera
    image: wasm://sd/camera
    resources:
      requests: {memory: 64Ki, esp32.io/psram: 1Mi}
"""


def populate(api: Http) -> None:
    """Create running pods, a pending pod and a failed node."""
    for name in ("blinky", "sensor", "oversized-pod"):
        for document in yaml.safe_load_all((CLONE / f"manifests/{name}.yaml").read_text(encoding="utf-8")):
            api.post(_path(document), document)
    api.post(f"{CLOCK}/advance", {"spec": {"duration": "30s"}})
    api("PATCH", "/api/v1/nodes/esp32-node-03", {"metadata": {"annotations": {"sim.kube32.io/fault": "stopped"}}})
    api.post(f"{CLOCK}/advance", {"spec": {"duration": "60s"}})


def _path(document: dict[str, Any]) -> str:
    group = document["apiVersion"]
    return f"/{'apis' if '/' in group else 'api'}/{group}/namespaces/default/{document['kind'].lower()}s"


def take_screenshot(browser: Browser, url: str, theme: str) -> bytes:
    browser.emulate(prefers_color_scheme=theme, prefers_reduced_motion="reduce")
    browser.get(f"{url}/ui/")
    browser.wait("document.body.dataset.connection === 'live' && document.querySelectorAll('#waiting li').length === 1")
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
        with running_server(directory, *OPTIONS) as server, start_browser(directory / "profile", *SIZE) as browser:
            api = server.http()
            populate(api)
            for theme in ("light", "dark"):
                (folder / f"ui-{theme}.png").write_bytes(take_screenshot(browser, server.url, theme))
            api.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else PICTURES)
