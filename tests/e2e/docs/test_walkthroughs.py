"""Run the commands of each documentation page in order, and compare their output with the page.

In `sh` blocks, a `python3 run.py serve` line kills the previous server and starts a new one, and a `python3 SCRIPT.py`
line starts that script in the background. A Python block whose first line is `# SCRIPT.py` is saved under that name.
test_snippets.py checks the other blocks.
"""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

import pytest
import yaml

from tests.support.documents import (
    FURTHER_EXAMPLES,
    Page,
    blocks,
    commands,
    find_block,
    normalize_real,
    normalize_virtual,
    run,
    user_environment,
)
from tests.support.servers import CLONE, killable_server

FAST_PAGES = {"README"}
DEFAULT_ADDRESS = "127.0.0.1:6443"
PAGES = [
    pytest.param(path, id=path.stem, marks=() if path.stem in FAST_PAGES else pytest.mark.slow)
    for path in [CLONE / "README.md", *sorted(CLONE.glob("docs/**/*.md")), *sorted(FURTHER_EXAMPLES.glob("*.md"))]
    if commands(Page(path).text)
]


@contextmanager
def running_script(words: list[str], page: Page, directory: Path, url: str) -> Iterator[None]:
    """Run a script from the page or from examples/, against the server at `url` instead of the default address."""
    address = url.partition("://")[2]
    for source in blocks(page.text, "python"):
        if source.startswith(f"# {words[0]}\n"):
            (directory / words[0]).write_text(source.replace(DEFAULT_ADDRESS, address), encoding="utf-8")
    arguments = [word.replace(DEFAULT_ADDRESS, address) for word in words]
    with subprocess.Popen([sys.executable, "-I", "-S", *arguments], cwd=directory) as process:
        try:
            yield
            assert process.poll() is None, f"{words[0]} exited"
        finally:
            process.kill()


def isolate_example_operator(words: list[str], directory: Path) -> None:
    """Change a `serve` command so that the Blinky operator's port stays free for its test, which may run meanwhile."""
    if "--local-programs" in words:
        position = words.index("--local-programs") + 1
        rules = yaml.safe_load((CLONE / words[position]).read_bytes())
        changed = [rule | {"network": "isolated"} if "blinky" in rule["match"]["image"] else rule for rule in rules]
        words[position] = str(directory / "rules.yaml")
        Path(words[position]).write_text(yaml.safe_dump(changed), encoding="utf-8")


def link_default_kubeconfig(home: Path) -> None:
    """Make ~/.kube/kube32-sim lead to the file that `killable_server` writes."""
    (home / ".kube").mkdir()
    (home / ".kube/kube32-sim").symlink_to(home / "kubeconfig")


@pytest.mark.parametrize("path", PAGES)
def test_commands_print_documented_output(path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page, indexes, normalize = Page(path), count(), normalize_virtual
    text = page.text.partition("## Run several replicas")[0]  # test_scaling.py runs that section.
    environment = user_environment(tmp_path, tmp_path / ".kube/kube32-sim")
    monkeypatch.setenv("PATH", environment["PATH"])  # The server finds local programs there.
    link_default_kubeconfig(tmp_path)
    for folder in ("examples", "manifests"):
        (tmp_path / folder).symlink_to(CLONE / folder)  # The server runs in this directory.
    with ExitStack() as processes:
        for language, block in re.findall(r"^```(sh|console)\n(.*?)^```$", text, re.M | re.S):
            for line in block.splitlines() if language == "sh" else ():
                local_line = re.sub(r"~|\$HOME", str(tmp_path), line).replace("0.0.0.0", "127.0.0.1")
                words = shlex.split(local_line, comments=True)
                if line.startswith("python3 run.py serve"):
                    processes.close()
                    isolate_example_operator(words, tmp_path)
                    server = processes.enter_context(killable_server(tmp_path, *words[3:]))
                    normalize = normalize_virtual if "virtual" in words else normalize_real
                elif re.match(r"python3 (?!run\.py)\S+\.py\b", line):
                    processes.enter_context(running_script(words[1:], page, tmp_path, server.url))
            for command in commands(block):
                page.check_output(next(indexes), run(command.text, environment), normalize)
    assert next(indexes) == len(commands(text))
    if path == CLONE / "README.md":
        assert "WARNING" not in server.log.read_text(encoding="utf-8")


@pytest.mark.slow
def test_colleague_keeps_access_when_the_shared_server_restarts(tmp_path: Path) -> None:
    guide = Page("docs/how-to/server.md").text.partition("## Share a server")[2]
    certificates = Page(FURTHER_EXAMPLES / "certificates.md").text
    environment = user_environment(tmp_path, tmp_path / "kubeconfig")
    link_default_kubeconfig(tmp_path)
    create_tokens, grant_access, hand_out_kubeconfig, *_ = blocks(guide, "console")
    create_certificates = find_block(certificates, "console", "openssl x509")
    first_options, later_options = (
        shlex.split(re.sub(r"~|\$HOME", str(tmp_path), line).replace("0.0.0.0", "127.0.0.1"))[3:]
        for line in (find_block(text, "sh", "--token-file") for text in (guide, certificates))
    )
    for command in commands(create_tokens + create_certificates):
        run(command.text, environment)
    with killable_server(tmp_path, *first_options):
        for command in commands(grant_access + hand_out_kubeconfig):
            run(command.text, environment)
    for options in (first_options, later_options):
        with killable_server(tmp_path, *options) as server:
            kubectl = f"kubectl --kubeconfig ~/ben.kubeconfig --server {server.url} --tls-server-name sim.example.com"
            assert run(f"{kubectl} auth can-i create deployments -n dev", environment) == "yes\n"
