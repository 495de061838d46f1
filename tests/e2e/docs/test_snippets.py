"""Check the links, images and code snippets in the documentation."""

import json
import re
import shlex
import struct
from pathlib import Path

import pytest
import yaml

from kube32_sim import kestrel
from kube32_sim.cli.arguments import build_parser
from kube32_sim.client import CONTAINER_BEHAVIORS, NODES
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.faults.scenario import decode_scenario, parse_spec
from kube32_sim.kubelet.runtime.local.rules import parse_rule
from kube32_sim.scheduler.kubernetes.config import parse_scheduler_config
from kube32_sim.testing import matching
from kube32_sim.version import KUBERNETES_RELEASE
from tests.support.documents import DOCUMENTS, FURTHER_EXAMPLES, Page, blocks, find_block, run, user_environment
from tests.support.http import Http
from tests.support.servers import CLONE

GENERATED_PAGES = {"commands", "python-api"}
PAGES_WHOSE_PYTHON_RUNS = {
    "README",
    "copy",
    "external-kubelet",
    "faults",
    "kestrel",
    "library",
    "mocks",
    "pytest",
    "real-time",
    "testing",
}
OTHER_SHELL_LINES = (
    "python3 kubelet.py",  # test_walkthroughs.py starts scripts.
    "python3 examples/",
    "etcd ",  # test_scaling.py
    "pytest --kube32-cluster ",  # test_testing_document.py
    "API_FAULT=",  # test_api_fault_recipe.py
    "KUBE32_BIN=",  # test_real_workers.py
    "export KUBEBUILDER_ASSETS=",  # The tests of the envtest command stand in for these two.
    "go test ",
    "python3 run.py test",  # CI runs the equivalent of these three.
    "python3.14 -m venv ",
    "pip install ",
    "pip list ",
)


def read_prose(path: Path) -> str:
    return re.sub(r"^```.*?^```$", "", Page(path).text, flags=re.M | re.S)


def link_resolves(source: Path, link: str) -> bool:
    """Check a relative link, using GitHub's rules for heading anchors."""
    file, _, anchor = link.partition("#")
    target = source.parent / file if file else source
    if not anchor or not target.exists():
        return target.exists()
    headings = re.findall(r"^#+ (.+)$", read_prose(target), re.M)
    return anchor in {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_relative_links_resolve() -> None:
    links = [(path, link) for path in DOCUMENTS for link in re.findall(r"\]\((?![a-z]+:)([^)\s]+)\)", read_prose(path))]
    assert len(links) > 100
    assert [(path.name, link) for path, link in links if not link_resolves(path, link)] == []


def test_first_page_for_contributors_stays_short() -> None:
    assert (CLONE / "CONTRIBUTING.md").stat().st_size <= 6000, "move the details to docs/contributing/"


def list_blocks(language: str) -> list[tuple[str, str]]:
    """Return the name of the page and the text of each block in a language.

    Leave out generated pages, and the pages for contributors, whose blocks change the repository.
    """
    pages = {CLONE / "README.md", *CLONE.glob("docs/**/*.md")} - set(CLONE.glob("docs/contributing/*.md"))
    pages = {path for path in pages if path.stem not in GENERATED_PAGES} | set(FURTHER_EXAMPLES.glob("*.md"))
    return [(path.stem, block) for path in sorted(pages) for block in blocks(Page(path).text, language)]


def test_shell_lines_parse_or_are_tested_elsewhere() -> None:
    parser = build_parser()
    for _, block in list_blocks("sh"):
        for line in block.splitlines():
            if line.startswith("python3 run.py") and not line.startswith("python3 run.py test"):
                parser.parse_args(shlex.split(line, comments=True)[2:])
            else:
                assert line.startswith(OTHER_SHELL_LINES), "use a console block, so that the command is run"


def test_python_blocks_are_run_or_quote_an_example() -> None:
    examples = strip_indentation("".join(path.read_text(encoding="utf-8") for path in CLONE.glob("examples/**/*.py")))
    others = [page for page, block in list_blocks("python") if strip_indentation(block) not in examples]
    assert [page for page in others if page not in PAGES_WHOSE_PYTHON_RUNS] == []
    assert others.count("README") == 5, "only the two programs, their tests and Kestrel's example are run"
    assert others.count("external-kubelet") == 2, "only the tests of the half hour and the power cut are run"
    assert others.count("real-time") == 1, "the kubelet's test must quote the example that also runs on MicroPython"


def strip_indentation(code: str) -> str:
    return re.sub(r"^ +", "", code, flags=re.M)


async def test_yaml_blocks_are_valid() -> None:
    async with Engine(profile="kubernetes", nodes=0, clock="virtual") as cluster:
        for _, block in list_blocks("yaml"):
            match document := yaml.safe_load(block):
                case [*rules]:
                    assert all(map(parse_rule, rules))
                case {"kind": "KubeSchedulerConfiguration"}:
                    parse_scheduler_config(document)
                case {"kind": "FaultScenario"}:
                    assert block in (CLONE / "examples/busy-api.yaml").read_text(encoding="utf-8")
                case _:
                    resource = {"Node": NODES, "ContainerBehavior": CONTAINER_BEHAVIORS}[document["kind"]]
                    assert await cluster.client.create(resource, "", document) == matching(document)


def test_kestrel_specs_are_valid() -> None:
    node, pod = map(json.loads, blocks(Page("docs/reference/kestrel.md").text, "json"))
    assert kestrel.run([["add_node", "n", node], ["submit", "p", pod]]) == [True, "error: unschedulable"]


def test_metrics_upload_is_accepted(http: Http) -> None:
    (upload,) = map(json.loads, blocks(Page("docs/how-to/external-kubelet.md").text, "json"))
    assert http.request("POST", "/apis/metrics.k8s.io/v1beta1/nodes/desk", upload)[0] < 300


@pytest.mark.parametrize("path", ["README.md", "docs/index.md", "docs/reference/profiles.md"])
def test_page_names_the_served_kubernetes_release(path: str) -> None:
    assert set(re.findall(r"Kubernetes (1\.\d+)", Page(path).text)) == {KUBERNETES_RELEASE}


@pytest.mark.slow
@pytest.mark.parametrize("path", ["docs/reference/kestrel.md", "tests/e2e/docs/further_examples/library.md"])
def test_python_example_prints_documented_output(path: str, tmp_path: Path) -> None:
    page = Page(path)
    (tmp_path / "example.py").write_text("".join(blocks(page.text, "python")), encoding="utf-8")
    page.check_block("text", run("python -W error ~/example.py", user_environment(tmp_path, tmp_path / "none")))


@pytest.mark.slow
def test_cluster_without_pytest_prints_documented_output(tmp_path: Path) -> None:
    page = Page("docs/how-to/testing.md")
    (tmp_path / "example.py").write_text(find_block(page.text, "python", "import Cluster"), encoding="utf-8")
    page.check_block("text", run("python -W error ~/example.py", user_environment(tmp_path, tmp_path / "none")))


def test_readme_kestrel_example_prints_the_result_in_its_comment(capsys: pytest.CaptureFixture[str]) -> None:
    [source] = (block for block in blocks(Page("README.md").text, "python") if "kube32_sim.kestrel" in block)
    exec(source, {})
    assert f"# {capsys.readouterr().out}" == source.splitlines(keepends=True)[-1]


def test_readme_commands_print_no_warning() -> None:
    assert "Warning" not in "".join(blocks(Page("README.md").text, "console"))


@pytest.mark.slow
def test_fleet_tutorial_example_passes(tmp_path: Path) -> None:
    assert blocks(Page("docs/tutorial/fleet.md").text, "ini") == [(CLONE / "examples/fleet/pytest.ini").read_text()]
    command = "pytest -q -p no:cacheprovider --basetemp=$HOME/temp examples/fleet"
    assert "2 passed" in run(f"python -m {command}", user_environment(tmp_path, tmp_path / "none"))


@pytest.mark.parametrize("name", ["flaky-api.yaml", "busy-api.yaml"])
def test_example_fault_scenario_is_valid(name: str) -> None:
    assert parse_spec(decode_scenario((CLONE / "examples" / name).read_text())["spec"])[1] == []


@pytest.mark.parametrize("theme", ["light", "dark"])
def test_screenshot_is_small_png(theme: str) -> None:
    content = (CLONE / f"docs/pictures/ui-{theme}.png").read_bytes()
    assert content[:8] == b"\x89PNG\r\n\x1a\n"
    assert max(struct.unpack(">II", content[16:24])) <= 1400
    assert len(content) < 250_000
