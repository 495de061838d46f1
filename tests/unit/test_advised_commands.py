"""Find a command in the product's text that does not come from `Commands`, and so would go to the current context."""

import ast
import re
from pathlib import Path

import pytest

from kube32_sim.cli.arguments import COMMANDS
from tests.support.servers import CLONE

BUILDER = "kube32_sim/apimachinery/output/commands.py"
OWN_COMMANDS = "|".join(sorted(set(COMMANDS) - {"serve", "envtest", "completion"}))  # These three select no cluster.
COMMAND = re.compile(
    rf"""
    \b(kubectl|helm)\ +([-a-z{{$<%][-\w]*|$)
    | \['(kubectl|helm)',\ '[-\w]+'  # a list of words
    | \bkube32\ (sd-)?push
    | (kube32-sim|run\.py|\{{[^}}]*prog[^}}]*\}})\ +({OWN_COMMANDS})\b
    """,
    re.VERBOSE,
)
IN_MANIFEST = "kubectl --kubeconfig ~/.kube/kube32-sim "
PROSE = {f"kubectl {word}" for word in ("context", "counts", "is", "needs", "shows", "was")}

# These name a command, to say what it does, and advise nobody to run it on a cluster.
MENTIONS: dict[str, set[str]] = {
    "kube32_sim/cli/arguments/preview.py": {"kubectl drain", "kube32-sim snapshot"},
    "kube32_sim/cli/arguments/snapshot.py": {"kubectl get"},
    "kube32_sim/cli/banner.py": {"kubectl get"},  # It follows `export KUBECONFIG` or `run.py`.
    "kube32_sim/cli/commands/clock.py": {"kubectl describe", "kubectl events"},
    "kube32_sim/client/manifests.py": {"kubectl kustomize"},
    "kube32_sim/features/clock/external_kubelets.py": {"kube32-sim kubelet"},
    "kube32_sim/features/hints/kubectl_hints.py": {"kubectl top"},
    "kube32_sim/features/preview/cluster_copy/draining.py": {"kubectl drain"},
    "kube32_sim/features/preview/warnings.py": {"kubectl drain"},
    "kube32_sim/features/strict/verbatim_writes.py": {"kubectl describe", "kubectl rollout"},
}


def list_texts(source: str, suffix: str) -> list[str]:
    """Return the parts of a file that a user may see."""
    if suffix == ".js":
        return [re.sub(r"(?s:/\*.*?\*/)|(?<!\S)//.*", "", source)]
    if suffix == ".yaml":
        return [source.replace(IN_MANIFEST, "")]
    if suffix != ".py":
        return [source]
    if not re.search(r"kubectl|helm|kube32-sim|run\.py|get_program_name", source):  # Parsing all files is slow.
        return []
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    parts = {part for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values}
    literals = (node for node in nodes if isinstance(node, ast.Constant | ast.JoinedStr | ast.List))
    strings = (node for node in literals if node not in docstrings and node not in parts)
    return [str(node.value) if isinstance(node, ast.Constant) else ast.unparse(node) for node in strings]


def find_commands(source: str, suffix: str) -> set[str]:
    return {match[0] for text in list_texts(source, suffix) for match in COMMAND.finditer(text)} - PROSE


def test_only_the_builder_writes_commands() -> None:
    patterns = (
        "kube32_sim/**/*.py",
        "kube32_sim/**/*.js",
        "kube32_sim/**/*.html",
        "controllers/**/*.py",
        "manifests/*",
    )
    paths = {path.relative_to(CLONE).as_posix() for pattern in patterns for path in CLONE.glob(pattern)} - {BUILDER}
    found = {path: find_commands((CLONE / path).read_text("utf-8"), Path(path).suffix) for path in paths}
    advice = f"build the command with `Commands` in {BUILDER}, or give the advice in words"
    assert {path: commands for path, commands in found.items() if commands} == MENTIONS, advice


@pytest.mark.parametrize(
    ("suffix", "source"),
    [
        (".py", 'hint = f"run `kubectl delete node {name}`"'),
        (".py", 'hint = f"run kubectl {verb} first"'),
        (".py", 'hint = "run kubectl " + "delete node"'),
        (".py", 'hint = " ".join(["kubectl", "delete", "node"])'),
        (".py", 'log.warning("run kubectl %s", verb)'),
        (".py", 'hint = "use kubectl --server http://localhost:6443 get pods"'),
        (".py", 'hint = "try helm uninstall web"'),
        (".py", 'hint = "run kube32-sim clock advance 1s"'),
        (".py", 'hint = f"run {get_program_name()} faults node a stopped"'),
        (".js", "const hint = `kubectl ${verb} pod`; // a hint"),
        (".html", "<code>kubectl config view --raw</code>"),
        (".yaml", "#   kubectl scale deployment blinky --replicas 1"),
    ],
)
def test_new_command_is_found(suffix: str, source: str) -> None:
    assert find_commands(source, suffix)


@pytest.mark.parametrize(
    ("suffix", "source"),
    [
        (".py", '"""Work like `kubectl apply`."""\nhint = f"run `{commands.kubectl(verb)}`"  # as kubectl does'),
        (".js", "/** Resembles `kubectl describe`. */\n// as in kubectl get"),
        (".yaml", f"#   {IN_MANIFEST}get pods"),
    ],
)
def test_comment_or_safe_command_is_accepted(suffix: str, source: str) -> None:
    assert find_commands(source, suffix) == set()
