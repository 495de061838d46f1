"""Test the shell scripts that `kube32-sim completion` generates."""

import shutil
import subprocess
from pathlib import Path

import pytest

from kube32_sim.cli import main
from kube32_sim.cli.arguments import COMMANDS
from kube32_sim.cli.arguments.completion import SHELLS
from tests.support.waiting import WAIT_TIMEOUT

COMPLETION_DRIVER = """
source "$1"; shift
COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); COMP_LINE="$*"; COMP_POINT=${#COMP_LINE}
_shtab_kube32_sim kube32-sim "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD-1]}"
printf '%s\\n' "${COMPREPLY[@]}"
"""


def generate_script(shell: str, capsys: pytest.CaptureFixture[str]) -> str:
    assert main.run(["completion", shell]) == 0
    return capsys.readouterr().out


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
    words: list[str], expected: set[str], capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    path = tmp_path / "completion.bash"
    path.write_text(generate_script("bash", capsys), encoding="utf-8")
    arguments = ["bash", "--norc", "-c", COMPLETION_DRIVER, "-", str(path), "kube32-sim", *words]
    result = subprocess.run(arguments, capture_output=True, text=True, check=True, timeout=WAIT_TIMEOUT)
    assert expected <= set(result.stdout.split()), result
    assert not result.stderr


@pytest.mark.parametrize("shell", SHELLS)
def test_script_for_each_shell_lists_all_commands(shell: str, capsys: pytest.CaptureFixture[str]) -> None:
    text = generate_script(shell, capsys)
    assert text.endswith("\n")
    assert [name for name in COMMANDS if name not in text] == []


def test_unknown_shell_gets_suggestion(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as caught:
        main.run(["completion", "fihs"])
    assert caught.value.code == 2
    assert 'did you mean "fish"?' in capsys.readouterr().err
