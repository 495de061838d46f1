"""Test that a page or an example selects the simulator before it shows a command for the current context.

In a reader's fresh terminal, that context is the reader's own cluster. test_walkthroughs.py cannot notice a missing
selection, because it sets KUBECONFIG itself.
"""

import re

import pytest

from tests.support.documents import DOCUMENTS, Page
from tests.support.servers import CLONE

EXPORT = "export KUBECONFIG=~/.kube/kube32-sim"
SELECTIONS = (EXPORT, 'serve --port 0 --kubeconfig "$KUBECONFIG"')  # The second is that of the recipe for CI.

CLIENT = re.compile(
    r"""
    (?<!run\.py\ )\bkubectl(?=\s|$)    # `run.py kubectl` always uses the simulator.
    | \b(helm|k9s)(?=\s|$)
    | \bkopf\ (run|freeze|resume)\b
    | \["(kubectl|helm|kopf|k9s)"      # Python starts a subprocess with such a list.
    | \bpython3?\ examples/operators/  # These programs load the current context.
    """,
    re.VERBOSE,
)
OTHER_KUBECONFIG = re.compile(r"--kubeconfig[ =](?!\S*\.kube/config\b)")


def find_unselected_commands(lines: list[tuple[str, bool]]) -> list[str]:
    """Return the lines of code that use the current context before any line has selected the simulator.

    Each item of `lines` has the text of a line, and whether it is code.
    """
    found = []
    for line, is_code in lines:
        if any(selection in line for selection in SELECTIONS):
            break
        commands = re.split(r"[|;&(]", line) if is_code else []
        if any(CLIENT.search(command) and not OTHER_KUBECONFIG.search(command) for command in commands):
            found.append(line.strip())
    return found


def find_in_page(text: str) -> list[str]:
    """Return the lines in a page's fenced blocks, of any language, that would reach the reader's own cluster."""
    lines, is_code = [], False
    for line in text.splitlines():
        if line.lstrip().startswith("```"):
            is_code = not is_code
        lines.append((line, is_code))
    return find_unselected_commands(lines)


def find_in_example(text: str) -> list[str]:
    """Return the lines of an example that begin with a command which would reach the reader's own cluster."""
    return find_unselected_commands([(line, bool(CLIENT.match(line.lstrip("# ")))) for line in text.splitlines()])


def test_pages_select_the_simulator_first() -> None:
    found = {path.relative_to(CLONE).as_posix(): find_in_page(Page(path).text) for path in DOCUMENTS}
    # This page says to run its one command against the real cluster.
    (for_real_cluster,) = found.pop("docs/how-to/real-boards.md")
    assert for_real_cluster.startswith("kubectl get nodes ")
    assert {page: lines for page, lines in found.items() if lines} == {}, f"first tell the reader to run `{EXPORT}`"


def test_examples_select_the_simulator_first() -> None:
    paths = [*CLONE.glob("examples/**/*.py"), *CLONE.glob("examples/**/*.yaml")]
    assert len(paths) > 50
    found = {path.relative_to(CLONE).as_posix(): find_in_example(Page(path).text) for path in paths}
    assert {file: lines for file, lines in found.items() if lines} == {}, f"put `{EXPORT}` above the command"


@pytest.mark.parametrize(
    "command",
    [
        "$ kubectl delete pod alarm",
        "helm install web ./web",
        "kopf run operator.py",
        "k9s",
        "python examples/operators/guard/webhook.py",
        "$ cat pod.yaml | kubectl apply -f -",
        'subprocess.run(["kubectl", "delete", "pod", "alarm"])',
        "NAME=$(kubectl get pods -o name)",
        "kubectl --kubeconfig ~/.kube/config delete pod alarm",
        "kubectl --kubeconfig /tmp/one get pods -o yaml | kubectl apply -f -",
    ],
)
def test_command_is_found_only_before_the_selection(command: str) -> None:
    block = f"- A step:\n\n  ```sh\n  {command}\n  ```\n"
    assert find_in_page(f"{block}Run `{EXPORT}`.\n") == [command]
    assert find_in_page(f"Run `{EXPORT}`.\n{block}") == []


def test_export_of_another_kubeconfig_is_no_selection() -> None:
    assert find_in_page("```sh\nexport KUBECONFIG=~/.kube/config\nk9s\n```\n") == ["k9s"]


@pytest.mark.parametrize("prefix", ["    ", "# "], ids=["docstring", "comment"])
def test_command_of_an_example_is_found_only_before_the_selection(prefix: str) -> None:
    command = f"{prefix}kopf run operator.py"
    assert find_in_example(f"{command}\n{prefix}{EXPORT}\n") == [command.strip()]
    assert find_in_example(f"{prefix}{EXPORT}\n{command}\n") == []
