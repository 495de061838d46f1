"""Test the startup banner."""

from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.util import hosts
from kube32_sim.apimachinery.util.hosts import format_url_host
from kube32_sim.cli import banner
from kube32_sim.cli.arguments import PROGRAM_ENV_VAR
from kube32_sim.options import ServeOptions

KUBECONFIG = Path("/k")
HINT = "(for other hostnames, add --allowed-host NAME)"


@pytest.fixture(autouse=True)
def machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(PROGRAM_ENV_VAR, raising=False)
    monkeypatch.setattr(hosts, "list_local_addresses", lambda: ["192.0.2.7", "2001:db8::7"])


def banner_lines(**options: Any) -> list[str]:
    serve_options = ServeOptions(**options)
    return banner.format_banner(
        serve_options,
        [kind for _, kind in serve_options.boards],
        f"http{'s' * serve_options.tls}://{format_url_host(serve_options.host)}:1",
        1,
        KUBECONFIG,
    )


def test_banner_offers_the_kubectl_of_run_py(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(PROGRAM_ENV_VAR, "python3 run.py")
    assert banner_lines()[1:3] == [
        "kubectl: python3 run.py kubectl --kubeconfig /k get nodes",
        "     or: export KUBECONFIG=/k && kubectl get nodes",
    ]
    monkeypatch.setattr(banner, "KUBECONFIG", KUBECONFIG)
    assert banner_lines()[1] == "kubectl: python3 run.py kubectl get nodes"


def test_clock_command_names_even_the_default_kubeconfig(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(PROGRAM_ENV_VAR, "python3 run.py")
    monkeypatch.setattr(banner, "KUBECONFIG", KUBECONFIG)
    assert banner_lines()[-1].endswith("python3 run.py clock advance 10s --kubeconfig /k")


def test_banner_offers_kubectl_for_a_server_with_tokens() -> None:
    assert banner_lines(token_file=Path("tokens.csv"))[1].endswith("kubectl get nodes")


def test_banner_says_when_a_lease_option_overrides_the_not_ready_timeout() -> None:
    assert "ignore --not-ready-timeout" in banner_lines(not_ready_timeout="3s", lease_interval="1s")[-2]
    assert "ignore --not-ready-timeout" not in "".join(banner_lines(not_ready_timeout="3s"))


def test_banner_states_the_timeline_of_the_two_timeouts() -> None:
    assert banner_lines(not_ready_timeout="2s", eviction_timeout="5s")[4:-1] == [
        "Failure: a node without heartbeats is NotReady after 2s, and tainted NoExecute after 5s.",
        "         Pods with the default toleration are evicted after 305s, "
        "because --default-toleration-seconds adds 300s.",
        "         A script's own leaseDurationSeconds overrides --not-ready-timeout, and shifts all three times.",
    ]


@pytest.mark.parametrize(
    ("options", "not_ready", "tainted", "evicted"),
    [
        ({"not_ready_timeout": "2s"}, "2s", "30s", "330s"),
        ({"eviction_timeout": "5s"}, "15s", "15s", "315s"),
        ({"eviction_timeout": "20s", "default_toleration_seconds": 0}, "15s", "20s", "20s"),
        ({"not_ready_timeout": "2500ms"}, "3s", "30.5s", "330.5s"),
        ({"not_ready_timeout": "2500ms", "nodes": 0}, "2.5s", "30s", "330s"),
        ({"not_ready_timeout": "2s", "node_lease_duration_seconds": 40}, "40s", "68s", "368s"),
        ({"not_ready_timeout": "2s", "profile": "kubernetes"}, "2s", "2s", "302s"),
        ({"eviction_timeout": "60s", "profile": "kubernetes"}, "50s", "60s", "360s"),
    ],
)
def test_timeline_follows_the_other_options(
    options: dict[str, Any], not_ready: str, tainted: str, evicted: str
) -> None:
    lines = banner_lines(**options)
    assert f"NotReady after {not_ready}, and tainted NoExecute after {tainted}." in lines[4]
    assert f"evicted after {evicted}," in lines[5]


def test_banner_has_no_timeline_if_nodes_cannot_fail() -> None:
    options = ServeOptions(not_ready_timeout="2s")
    lines = banner.format_banner(options, [], "http://127.0.0.1:1", 1, KUBECONFIG, can_nodes_fail=False)
    assert "NotReady" not in "".join(lines)


def test_timeline_of_kubernetes_controllers_does_not_depend_on_a_lease() -> None:
    lines = banner_lines(profile="kubernetes", not_ready_timeout="20s", node_lease_duration_seconds=10)
    assert "lease" not in "".join(lines).lower()


def test_loopback_banner_shows_url_kubeconfig_and_ui() -> None:
    first = "kube32-sim is serving on http://127.0.0.1:1"
    kubectl_line = "kubectl: export KUBECONFIG=/k && kubectl get nodes"
    ui_line = "Web UI:  http://127.0.0.1:1/ui/  in a browser"
    profile_line = "Profile: kube32, with ESP32 microcontroller boards as nodes, by type: 1 generic, 1 cardputer"
    assert banner_lines(clock="real") == [first, kubectl_line, ui_line, profile_line]
    assert banner_lines()[-1].startswith("The clock is ticking. To advance it")
    clock_line = "The clock is virtual. To advance it, run:  kube32-sim clock advance 10s --kubeconfig /k"
    assert banner_lines(clock="virtual") == [first, kubectl_line, ui_line, profile_line, clock_line]
    assert banner_lines(nodes=0)[3] == "Profile: kube32, with no simulated nodes"
    assert banner_lines(strict=True)[3].startswith("Profile: kube32 (strict), with ")
    assert banner_lines(profile="kubernetes", nodes=3)[3] == "Profile: kubernetes, with nodes: 3 linux"


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"tls_self_signed": True}, f"https://192.0.2.7:1  {HINT}"),
        (
            {"tls_self_signed": True, "allowed_hosts": ["sim.example"]},
            f"https://sim.example:1 or https://192.0.2.7:1  {HINT}",
        ),
        ({"host": "::", "tls_self_signed": True}, f"https://[2001:db8::7]:1  {HINT}"),
        ({"allow_anonymous": True}, f"http://192.0.2.7:1  {HINT}"),
        ({"token_file": Path("t")}, "http://192.0.2.7:1"),
    ],
)
def test_banner_for_wildcard_host_shows_remote_urls(options: dict[str, Any], expected: str) -> None:
    first, _, _, line, _, _ = banner_lines(**{"host": "0.0.0.0", **options})
    assert first.startswith("kube32-sim is serving on http")
    assert line == f"Remote:  {expected}"


def test_banner_for_wildcard_host_shows_loopback_ui_url() -> None:
    assert banner_lines(host="::", tls_self_signed=True)[2] == "Web UI:  https://[::1]:1/ui/  in a browser"
    assert banner_lines(host="0.0.0.0", token_file=Path("t"))[2] == "Web UI:  http://127.0.0.1:1/ui/  in a browser"


def test_banner_uses_generic_hint_if_remote_hostname_is_unknown(monkeypatch: pytest.MonkeyPatch) -> None:
    files = {"tls_cert": Path("c"), "tls_key": Path("k")}
    assert banner_lines(host="0.0.0.0", **files)[3] == "Remote:  any hostname in the certificate, port 1"
    monkeypatch.setattr(hosts, "list_local_addresses", list)
    line = banner_lines(host="0.0.0.0", token_file=Path("t"))[3]
    assert line == "Remote:  an address of this machine, port 1"


def test_banner_names_the_firmware() -> None:
    assert banner_lines(firmware="0.1")[3].endswith("1 cardputer; firmware 0.1")


def test_banner_leaves_out_the_default_firmware() -> None:
    assert "firmware" not in banner_lines(firmware="baseline")[3]
