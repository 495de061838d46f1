"""Test how a command names its cluster, and how its arguments are quoted."""

import sys

import pytest

from kube32_sim.apimachinery.output.commands import PROGRAM_ENV_VAR, Commands, join_words


@pytest.fixture(autouse=True)
def started_by_run_py(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(PROGRAM_ENV_VAR, "python3 /home/ann/run.py")


def test_local_reader_is_told_to_use_run_py() -> None:
    commands = Commands(kubeconfigs=("/k",), context="c")
    assert commands.kubectl("get", "nodes") == "python3 /home/ann/run.py kubectl --kubeconfig /k --context c get nodes"
    assert commands.kube32_sim("why", "web") == "python3 /home/ann/run.py why web --kubeconfig /k --context c"


def test_remote_reader_does_not_learn_the_path_of_run_py() -> None:
    commands = Commands(context="c", server="https://sim", is_local=False)
    assert commands.kubectl("get", "nodes") == "kubectl --context c --server https://sim get nodes"
    assert commands.kube32_sim("why", "web") == "kube32-sim why web --context c --server https://sim"


def test_words_are_quoted_for_powershell_on_windows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "win32")
    words = ["kubectl", r"C:\kube\config", "Ann's team", "Ben\u2019s", "a,b", ""]
    assert join_words(words) == "kubectl C:\\kube\\config 'Ann''s team' 'Ben\u2019\u2019s' 'a,b' ''"
