"""Test the shell scripts that `kube32-sim completion` generates."""

import shutil
import subprocess
from pathlib import Path

import pytest

from kube32_sim.cli.arguments import COMMANDS
from kube32_sim.cli.arguments.completion import SHELLS
from tests.support.commands import RunCommand
from tests.support.waiting import WAIT_TIMEOUT

COMPLETION_DRIVER = """
source "$1"; shift
COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); COMP_LINE="$*"; COMP_POINT=${#COMP_LINE}
_shtab_kube32_sim kube32-sim "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD-1]}"
printf '%s\\n' "${COMPREPLY[@]}"
"""


def generate_script(shell: str, run_cli: RunCommand) -> str:
    result = run_cli("completion", shell)
    assert result.exit_code == 0
    return result.stdout


@pytest.mark.skipif(shutil.which("bash") is None, reason="bash is not installed")
@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (["cl"], {"clock"}),
        ([""], set(COMMANDS)),
        (["clock", ""], {"show", "advance"}),
        (["serve", "--kubec"], {"--kubeconfig"}),
        (["snapshot", "load", "--on-conflict", ""], {"fail", "skip", "replace"}),
        (["completion", ""], set(SHELLS)),
    ],
)
def test_bash_completes_commands_actions_options_and_values(
    words: list[str], expected: set[str], run_cli: RunCommand, tmp_path: Path
) -> None:
    path = tmp_path / "completion.bash"
    path.write_text(generate_script("bash", run_cli), encoding="utf-8")
    arguments = ["bash", "--norc", "-c", COMPLETION_DRIVER, "-", str(path), "kube32-sim", *words]
    result = subprocess.run(arguments, capture_output=True, text=True, check=True, timeout=WAIT_TIMEOUT)
    assert expected <= set(result.stdout.split()), result
    assert not result.stderr


@pytest.mark.parametrize("shell", SHELLS)
def test_script_for_each_shell_lists_all_commands(shell: str, run_cli: RunCommand) -> None:
    text = generate_script(shell, run_cli)
    assert text.endswith("\n")
    assert [name for name in COMMANDS if name not in text] == []
