"""Check the links, images and code snippets in the documentation."""

from __future__ import annotations

import re
import shlex
import struct
from pathlib import Path

import pytest

from kube32_sim.cli.arguments import build_parser
from kube32_sim.features.faults.scenario import decode_scenario, parse_spec
from tests.support.documents import Page, blocks, run, user_environment
from tests.support.servers import CLONE

DOCUMENTS = sorted([*CLONE.glob("*.md"), *CLONE.glob("docs/**/*.md"), *CLONE.glob("benchmarks/*.md")])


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


def test_command_lines_in_guides_parse() -> None:
    shell = "".join(block for path in CLONE.glob("docs/how-to/*.md") for block in blocks(Page(path).text, "sh"))
    lines = re.findall(r"^python3 run.py (.*)", shell, re.M)
    assert len(lines) > 10
    parser = build_parser()
    for line in lines:
        parser.parse_args(shlex.split(line, comments=True))


@pytest.mark.slow
@pytest.mark.parametrize("path", ["docs/reference/kestrel.md", "docs/how-to/library.md"])
def test_python_example_prints_documented_output(path: str, tmp_path: Path) -> None:
    page = Page(path)
    (tmp_path / "example.py").write_text("".join(blocks(page.text, "python")), encoding="utf-8")
    page.check_block("text", run("python -W error ~/example.py", user_environment(tmp_path, tmp_path / "none")))


@pytest.mark.slow
def test_readme_pytest_example_passes(tmp_path: Path) -> None:
    (source,) = blocks(Page("README.md").text, "python")
    (tmp_path / "test_example.py").write_text(source, encoding="utf-8")
    environment = user_environment(tmp_path, tmp_path / "none")
    assert "1 passed" in run("cd && python -m pytest -q --basetemp=temp test_example.py", environment)


@pytest.mark.parametrize("name", ["flaky-api.yaml", "busy-api.yaml"])
def test_example_fault_scenario_is_valid(name: str) -> None:
    assert parse_spec(decode_scenario((CLONE / "examples" / name).read_bytes())["spec"])[1] == []


def test_faults_guide_quotes_example_file() -> None:
    (excerpt,) = blocks(Page("docs/how-to/faults.md").text, "yaml")
    assert excerpt in (CLONE / "examples/busy-api.yaml").read_text(encoding="utf-8")


@pytest.mark.parametrize("theme", ["light", "dark"])
def test_screenshot_is_small_png(theme: str) -> None:
    content = (CLONE / f"docs/pictures/ui-{theme}.png").read_bytes()
    assert content[:8] == b"\x89PNG\r\n\x1a\n"
    assert max(struct.unpack(">II", content[16:24])) <= 1400
    assert len(content) < 250_000
