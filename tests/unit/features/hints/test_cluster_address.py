"""Test which reader of a command learns the path of the server's kubeconfig."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.client.kubeconfig import Access
from kube32_sim.features.hints.cluster_address import ClusterAddress

WITH_TLS = ClusterAddress(Access("https://127.0.0.1:6443", "owner"), Path("private"))


def build_request(peer: str, host: str, token: str = "") -> Any:
    return SimpleNamespace(remote=peer, headers={"Host": host, "Authorization": f"Bearer {token}"})


def test_owner_on_this_machine_gets_the_kubeconfig() -> None:
    commands = WITH_TLS.build_commands(build_request("::1", "localhost:6443", "owner"))
    assert commands == Commands(kubeconfigs=("private",), context="kube32-sim")


@pytest.mark.parametrize(
    ("peer", "host", "token"),
    [
        pytest.param("127.0.0.1", "localhost:6443", "other", id="another user"),
        pytest.param("192.0.2.7", "localhost:6443", "owner", id="another machine"),
        pytest.param("127.0.0.1", "sim.example.com", "owner", id="through a proxy"),
    ],
)
def test_other_reader_gets_the_address_that_they_have_used(peer: str, host: str, token: str) -> None:
    commands = WITH_TLS.build_commands(build_request(peer, host, token))
    shares_machine = token == "other"
    assert commands == Commands(
        context="kube32-sim", server=f"https://{host}", is_local=False, shares_machine=shares_machine
    )


def test_another_user_of_this_machine_is_advised_run_py_without_its_path(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBE32_SIM_PROGRAM", "python3 /home/owner/clone/run.py")
    commands = WITH_TLS.build_commands(build_request("127.0.0.1", "localhost:6443", "other"))
    assert commands.kube32_sim("why").startswith("python3 run.py why ")


def test_invalid_host_header_is_not_repeated() -> None:
    commands = WITH_TLS.build_commands(build_request("192.0.2.7", "`id` \udcff"))
    assert commands.server == "https://127.0.0.1:6443"


def test_remote_reader_needs_only_the_url_without_authentication() -> None:
    address = ClusterAddress(Access("http://127.0.0.1:6443"), Path("private"))
    commands = address.build_commands(build_request("192.0.2.7", "192.0.2.1:6443"))
    assert commands == Commands(server="http://192.0.2.1:6443", is_local=False)
