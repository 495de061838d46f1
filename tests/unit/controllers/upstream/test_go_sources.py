"""Test that a maintainer can find the Go code that each controller follows."""

import ast
import re
from pathlib import Path

from tests.support.servers import CLONE

UPSTREAM = CLONE / "controllers/kube32_controllers/upstream"
GO_SOURCE = re.compile(r"Follows `(pkg|staging)/.+?` of Kubernetes 1\.\d+\.")
NO_GO_SOURCE = "Kubernetes has no such controller."


def list_controller_modules() -> list[Path]:
    """Return the modules in `upstream/` from which the cluster takes a controller or the scheduler."""
    wiring = "".join(path.read_text(encoding="utf-8") for path in (CLONE / "kube32_sim/cluster").glob("*.py"))
    names = set(re.findall(r"from kube32_controllers\.upstream\.([\w.]+) import", wiring))
    return sorted(UPSTREAM / f"{name.replace('.', '/')}.py" for name in names)


def names_go_source(path: Path) -> bool:
    docstring = ast.get_docstring(ast.parse(path.read_text(encoding="utf-8"))) or ""
    text = " ".join(docstring.split())
    return NO_GO_SOURCE in text or GO_SOURCE.search(text) is not None


def test_each_upstream_controller_names_its_go_source() -> None:
    modules = list_controller_modules()
    assert UPSTREAM / "job/controller.py" in modules
    unnamed = [path.relative_to(UPSTREAM).as_posix() for path in modules if not names_go_source(path)]
    assert unnamed == [], f'add "Follows `pkg/controller/NAME` of Kubernetes 1.NN." or "{NO_GO_SOURCE}"'
