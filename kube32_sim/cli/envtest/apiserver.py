"""Stand in for kube-apiserver: translate its flags to `ServeOptions`, and run a cluster."""

import json
import sys
from collections.abc import Sequence
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from urllib.parse import urlsplit

from kube32_sim.apimachinery.output.terminal import print_stderr
from kube32_sim.cli.commands.serve import run_server
from kube32_sim.cli.envtest import DATA_DIR_PATH
from kube32_sim.cli.envtest.flags import ANY_VALUE, Flags
from kube32_sim.options import CommandError, OptionError, ServeOptions, format_invalid_value
from kube32_sim.options.parsers import is_number

# envtest passes --insecure-port only if a line of this text starts with it.
HELP = """\
kube32-sim's stand-in for kube-apiserver under envtest.

These flags work as in kube-apiserver. Any other flag that would change its behavior causes a warning.
  --authorization-mode
  --bind-address
  --cert-dir
  --client-ca-file
  --disable-admission-plugins
  --enable-admission-plugins
  --etcd-servers
  --secure-port
  --service-account-issuer
  --service-account-key-file
  --service-account-signing-key-file
  --service-cluster-ip-range
  --service-node-port-range
  --tls-cert-file
  --tls-private-key-file
  --token-auth-file

These flags work like --controllers and --nodes of `kube32-sim serve`:
  --simulated-controllers
  --simulated-nodes
"""
ETCD_TIMEOUT = 5.0  # seconds
_HARMLESS_FLAGS = {
    "allow-privileged": "true",
    "anonymous-auth": "true",
    "insecure-bind-address": ANY_VALUE,
    "insecure-port": "0",
    "log-flush-frequency": ANY_VALUE,
    "logging-format": ANY_VALUE,
    "logtostderr": ANY_VALUE,
    "profiling": "false",
    "v": ANY_VALUE,
    "vmodule": ANY_VALUE,
}
_UNSIMULATED_AUTHORIZERS = ("ABAC", "Node", "Webhook")


def build_options(flags: Flags) -> ServeOptions:
    """Translate kube-apiserver's flags, and warn about those that have no effect. Raise OptionError if invalid."""
    host = flags.take("bind-address", "127.0.0.1")
    certificate, key = _find_serving_certificate(flags)
    enabled = flags.take_list("enable-admission-plugins")
    disabled = flags.take_list("disable-admission-plugins")
    if "ServiceAccount" not in disabled:  # Unlike kube-apiserver, a simulator without controllers omits it by default.
        enabled.append("ServiceAccount")
    options = ServeOptions(
        profile="kubernetes",
        clock="real",
        controllers=flags.take("simulated-controllers", "none"),
        nodes=flags.take("simulated-nodes", "0"),
        host=host,
        port=_take_port(flags),
        tls_cert=certificate,
        tls_key=key,
        tls_self_signed=certificate is None and key is None,
        client_ca_file=flags.take("client-ca-file") or None,
        token_file=flags.take("token-auth-file") or None,
        authorization_mode=_take_authorization_mode(flags),
        enable_admission_plugins=",".join(enabled),
        disable_admission_plugins=",".join(disabled),
        service_account_issuer=_take_issuer(flags),
        service_account_key_files=flags.take_all("service-account-key-file"),
        service_account_signing_key_file=flags.take("service-account-signing-key-file") or None,
        service_cluster_ip_range=_take_service_range(flags),
        service_node_port_range=flags.take("service-node-port-range", "30000-32767"),
        store=_find_store(flags),
    )
    flags.warn_about_remaining({**_HARMLESS_FLAGS, "advertise-address": host})
    return options


def _take_port(flags: Flags) -> int:
    port = flags.take("secure-port", "6443")
    if not is_number(port):
        raise OptionError(format_invalid_value("--secure-port", port, "must be an integer"))
    return int(port)


def _find_serving_certificate(flags: Flags) -> tuple[str | None, str | None]:
    """Return the paths of the server's certificate and key, or None for each that was not provided."""
    directory = flags.take("cert-dir")
    certificate = flags.take("tls-cert-file")
    key = flags.take("tls-private-key-file")
    if certificate or key:
        return certificate or None, key or None
    if directory and Path(directory, "apiserver.crt").exists():
        return str(Path(directory, "apiserver.crt")), str(Path(directory, "apiserver.key"))
    return None, None


def _take_authorization_mode(flags: Flags) -> str:
    modes = []
    for mode in flags.take_list("authorization-mode") or ["AlwaysAllow"]:
        if mode in _UNSIMULATED_AUTHORIZERS:
            flags.warn(f"--authorization-mode: the {mode} authorizer is not supported and allows nothing")
        else:
            modes.append(mode)
    return ",".join(modes) or "AlwaysDeny"


def _take_issuer(flags: Flags) -> str | None:
    issuers = flags.take_all("service-account-issuer")
    if len(issuers) > 1:
        flags.warn("only the first --service-account-issuer is used")
    return issuers[0] if issuers else None


def _take_service_range(flags: Flags) -> str:
    ranges = flags.take("service-cluster-ip-range", "10.0.0.0/24").split(",")
    selected = next((cidr for cidr in ranges if ":" not in cidr), ranges[0])
    if len(ranges) > 1:
        flags.warn(f"--service-cluster-ip-range: dual-stack Services are not supported; only {selected} is used")
    return selected


def _find_store(flags: Flags) -> str:
    """Return a `--store` in the data directory of the stand-in for etcd, or `memory` if that is not running."""
    servers = flags.take_list("etcd-servers")
    if not servers:
        return "memory"
    with (
        suppress(OSError, HTTPException, ValueError, KeyError),
        closing(HTTPConnection(urlsplit(servers[0]).netloc, timeout=ETCD_TIMEOUT)) as connection,
    ):
        connection.request("GET", DATA_DIR_PATH)
        directory = json.load(connection.getresponse())["path"]
        return f"sqlite:{Path(directory, 'kube32-sim.db')}"
    flags.warn("--etcd-servers does not name kube32-sim's stand-in for etcd, so objects are kept only in memory")
    return "memory"


def main(arguments: Sequence[str]) -> int:
    """Serve until SIGTERM or SIGINT, and return the exit code."""
    if "--help" in arguments or "-h" in arguments:
        print(HELP, end="")
        return 0
    try:
        run_server(build_options(Flags("kube-apiserver", arguments)))
    except (CommandError, OptionError, OSError) as error:
        for line in str(error).split("\n"):
            print_stderr(f"kube-apiserver (kube32-sim): {line}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
