"""Format the startup banner of `kube32-sim serve`."""

import math
import os
from collections import Counter
from pathlib import Path

from kube32_sim.apimachinery.output.commands import Commands, export_kubeconfig, get_program_name, is_started_by_run_py
from kube32_sim.apimachinery.util.hosts import (
    format_url_host,
    get_client_host,
    is_wildcard_address,
    list_remote_hosts,
)
from kube32_sim.options import BASELINE, KUBECONFIG, LINUX, ServeOptions, get_firmware

MAX_ADDRESSES = 3


def _format_kubectl_lines(kubeconfig: Path) -> list[str]:
    """Return a first kubectl command."""
    with_variable = export_kubeconfig(str(kubeconfig), "kubectl get nodes")
    if not is_started_by_run_py():
        return [f"kubectl: {with_variable}"]
    # Unlike Path.expanduser, this does not raise for a user without a home directory.
    if kubeconfig == Path(os.path.expanduser(KUBECONFIG)):  # `run.py kubectl` selects that file by itself.
        command = f"{get_program_name()} kubectl get nodes"
    else:
        command = Commands(kubeconfigs=(str(kubeconfig),)).kubectl("get", "nodes")
    return [f"kubectl: {command}", f"     or: {with_variable}"]


def format_banner(
    options: ServeOptions, node_types: list[str], url: str, port: int, kubeconfig: Path, *, can_nodes_fail: bool = True
) -> list[str]:
    """Return the lines of the banner. Scripts wait for the first line, so its format must not change.

    `can_nodes_fail` says whether the node lifecycle controller runs.
    """
    scheme = url.partition("://")[0]
    lines = [
        f"kube32-sim is serving on {url}",
        *_format_kubectl_lines(kubeconfig),
        f"Web UI:  {scheme}://{get_client_host(options.host)}:{port}/ui/  in a browser",
    ]
    if is_wildcard_address(options.host):
        lines.append(_format_remote_access_hint(options, scheme, port))
    firmware = "" if get_firmware(options.firmware) is BASELINE else f"; firmware {options.firmware}"
    lines.append(_format_profile(options, node_types) + firmware)
    has_timeout_option = options.not_ready_timeout is not None or options.eviction_timeout is not None
    if has_timeout_option and can_nodes_fail:
        lines += _format_failure_timeline(options, has_simulated_nodes=bool(node_types))
    if options.clock_mode != "real":
        command = Commands(kubeconfigs=(str(kubeconfig),)).kube32_sim("clock", "advance", "10s")
        lines.append(f"The clock is {options.clock_mode}. To advance it, run:  {command}")
    return lines


def _format_failure_timeline(options: ServeOptions, *, has_simulated_nodes: bool) -> list[str]:
    """Say when a failed node becomes NotReady, is tainted and loses its pods, and what else decides those times."""
    timeout, _ = options.node_timeouts
    lease = options.heartbeat.lease_seconds
    is_timed_by_lease = options.traits.times_nodes_by_lease
    not_ready = lease if is_timed_by_lease and has_simulated_nodes else timeout
    tainted = not_ready + options.taint_delay
    toleration = options.default_toleration_seconds
    lines = [
        f"Failure: a node without heartbeats is NotReady after {_format_seconds(not_ready)}, "
        f"and tainted NoExecute after {_format_seconds(tainted)}.",
        f"         Pods with the default toleration are evicted after {_format_seconds(tainted + toleration)}, "
        f"because --default-toleration-seconds adds {toleration}s.",
    ]
    if is_timed_by_lease:
        lines.append(
            "         A script's own leaseDurationSeconds overrides --not-ready-timeout, and shifts all three times."
        )
    if options.not_ready_timeout is not None and math.ceil(not_ready) != math.ceil(timeout):
        lines.append(
            f"         Simulated nodes ignore --not-ready-timeout, because their Lease lasts {lease}s. "
            "To change that, set --node-lease-duration-seconds."
        )
    return lines


def _format_seconds(seconds: float) -> str:
    return f"{seconds:.3f}".rstrip("0").rstrip(".") + "s"


def _format_profile(options: ServeOptions, node_types: list[str]) -> str:
    """Name the profile and count the simulated nodes by type."""
    profile: str = options.profile_choice.name
    if options.strict:
        profile += " (strict)"
    counts = Counter(node_types)
    if not counts:
        return f"Profile: {profile}, with no simulated nodes"
    nodes = ", ".join(f"{count} {node_type}" for node_type, count in counts.items())
    if LINUX in counts or "imported" in counts:
        return f"Profile: {profile}, with nodes: {nodes}"
    return f"Profile: {profile}, with ESP32 microcontroller boards as nodes, by type: {nodes}"


def _format_remote_access_hint(options: ServeOptions, scheme: str, port: int) -> str:
    """Describe how other machines can connect to a server that listens on all addresses."""
    if options.tls_cert is not None:
        return f"Remote:  any hostname in the certificate, port {port}"
    hosts = [*map(format_url_host, options.allowed_hosts), *list_remote_hosts(options.host)][:MAX_ADDRESSES]
    urls = " or ".join(f"{scheme}://{host}:{port}" for host in hosts)
    line = f"Remote:  {urls or f'an address of this machine, port {port}'}"
    if options.tls_self_signed or not options.requires_authentication:
        return f"{line}  (for other hostnames, add --allowed-host NAME)"
    return line
