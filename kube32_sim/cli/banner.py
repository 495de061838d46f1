"""What `kube32-sim serve` prints when it is ready: where it is, and how it is used, from here and from elsewhere."""

from __future__ import annotations

import os
from pathlib import Path

from kube32_sim.apimachinery.util.hosts import (
    client_host,
    format_url_host,
    is_wildcard_address,
    local_addresses,
    parse_address,
)
from kube32_sim.cli.arguments import PROGRAM_ENV_VAR
from kube32_sim.options import ServeOptions

MAX_ADDRESSES = 3


def format_banner(options: ServeOptions, url: str, port: int, kubeconfig: Path) -> list[str]:
    """Lines.  url: as it was asked for; the first line is what programs wait for."""
    scheme = url.partition("://")[0]
    lines = [
        f"kube32-sim is serving on {url}",
        f"Use it:  export KUBECONFIG={kubeconfig}  and then  kubectl get nodes",
        f"See it:  {scheme}://{client_host(options.host)}:{port}/ui/  in a browser",
    ]
    if is_wildcard_address(options.host):
        lines.append(_remote_access_hint(options, scheme, port))
    if options.clock == "virtual":
        program = os.environ.get(PROGRAM_ENV_VAR) or "kube32-sim"
        lines.append(f"Its clock stands still until it is moved:  {program} clock advance 10s")
    return lines


def _remote_access_hint(options: ServeOptions, scheme: str, port: int) -> str:
    """How other machines reach what listens on every address."""
    if options.tls_cert is not None:
        return f"Others reach it by what its certificate is good for, on port {port}"
    version = 6 if ":" in options.host else 4
    own = [text for text in local_addresses() if (found := parse_address(text)) and found.version == version]
    named = [*options.allowed_hosts, *own][:MAX_ADDRESSES]
    where = " or ".join(f"{scheme}://{format_url_host(host)}:{port}" for host in named)
    line = f"Others reach it at  {where or f'an address of this machine, port {port}'}"
    if options.tls_self_signed or not options.authenticated:
        return f"{line}  (by another name: --allowed-host NAME)"
    return line
