"""Regenerate the screenshots in README.md and docs/how-to/why.md with `python -m tests.e2e.ui.screenshots`."""

import sys
import tempfile
from contextlib import closing
from io import BytesIO
from pathlib import Path

from PIL import Image  # matplotlib requires it

from tests.e2e.ui.greenhouse import running_greenhouse
from tests.e2e.ui.helpers import advance, open_page, set_fault, wait_for_text
from tests.support.browser import start_browser
from tests.support.http import Http
from tests.support.objects import container, pod_template
from tests.support.servers import CLONE, running_server

PICTURES = CLONE / "docs" / "pictures"
SIZE = (1400, 1100)
LARGE_OPTIONS = ("--profile", "kubernetes", "--nodes", "500", "--clock", "virtual", "--seed", "1")


def populate_large(api: Http) -> str:
    """Create a Deployment, two failed nodes and a cordoned one. Return the name of a failed node."""
    template = pod_template("web", containers=[container(image="nginx", resources={"requests": {"cpu": "1"}})])
    spec = {"replicas": 180, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    api.post("/apis/apps/v1/namespaces/default/deployments", {"metadata": {"name": "web"}, "spec": spec})
    advance(api, "20s")
    names = [pod["spec"]["nodeName"] for pod in api.get("/api/v1/pods?limit=3")["items"]]
    for name, fault in zip(names, ("stopped", "partitioned"), strict=False):
        set_fault(api, name, fault)
    api("PATCH", f"/api/v1/nodes/{names[2]}", {"spec": {"unschedulable": True}})
    advance(api, "60s")
    return str(names[0])


def save_with_palette(png: bytes, path: Path) -> None:
    """Save a picture with 256 colors, which takes a third of the space."""
    picture = Image.open(BytesIO(png)).convert("RGB")
    picture.quantize(method=Image.Quantize.MAXCOVERAGE, dither=Image.Dither.NONE).save(path, optimize=True)


def main(folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        with start_browser(*SIZE) as browser:
            with running_greenhouse(directory, off=["scale"]) as server:
                browser.emulate(prefers_color_scheme="light", prefers_reduced_motion="reduce")
                open_page(browser, server.url)
                wait_for_text(browser, "#node-problems", "Eviction")
                wait_for_text(browser, "#firmware", "v2")
                for panel in ("#services", "#workloads", "#devices"):
                    wait_for_text(browser, panel, "unreachable")
                save_with_palette(browser.get_screenshot_as_png(), folder / "ui-light.png")
            (directory / "large").mkdir()
            with running_server(directory / "large", *LARGE_OPTIONS) as server, closing(server.http()) as api:
                failed = populate_large(api)
                browser.emulate(prefers_color_scheme="dark")
                open_page(browser, server.url, query=f"selected=node/{failed}")
                wait_for_text(browser, "#details-body", "Eviction")
                save_with_palette(browser.get_screenshot_as_png(), folder / "ui-dark.png")


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else PICTURES)
