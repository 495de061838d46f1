"""Handle the environment variables that could lead a test or a checked script to a real cluster or to a proxy."""

import os
import re
from collections.abc import Iterable, Mapping

_SELECTORS = r"KUBERNETES_(SERVICE_(HOST|PORT|PORT_.*)|MASTER)|HELM_KUBE.*|K8S_AUTH_.*|KUBE_(CONFIG_PATHS?|HOST)"
ISOLATED_VARIABLES = re.compile(f"(?P<selector>{_SELECTORS})|KUBECONFIG|KUBECACHEDIR|KUBERC")
"""The variables that isolation sets or removes whenever the default cluster changes."""
HOST = "127.0.0.1"


def is_cluster_selector(name: str) -> bool:
    """Return whether in-cluster clients, Helm, Ansible or Terraform prefer a variable to $KUBECONFIG."""
    match = ISOLATED_VARIABLES.fullmatch(name)
    return match is not None and match["selector"] is not None


def get_variable(variables: Mapping[str, str], name: str, default: str = "") -> str:
    """Return a variable without calling `get`, which tests often mock in `os.environ`."""
    return variables[name] if name in variables else default


def write_variables(names: Iterable[str], values: Mapping[str, str]) -> None:
    """Give the named variables their `values`, and remove those that have none."""
    for name in names:
        if name in values:
            os.environ[name] = values[name]
        else:
            os.environ.pop(name, None)


def has_proxy(variables: Mapping[str, str]) -> bool:
    """Return whether the variables name a proxy that a client could use to reach a cluster."""
    return any(value for name, value in variables.items() if name.lower() in ("http_proxy", "https_proxy", "all_proxy"))


def build_proxy_exemption(variables: Mapping[str, str]) -> dict[str, str]:
    """Return `no_proxy` in both spellings, with the hosts that the variables exempt and the simulator's address."""
    exemption = {}
    for name in ("no_proxy", "NO_PROXY"):
        hosts = get_variable(variables, name) or get_variable(variables, name.swapcase())
        # Clients recognize "*" only if it stands alone.
        is_exempt = hosts == "*" or HOST in map(str.strip, hosts.split(","))
        exemption[name] = hosts if is_exempt else f"{hosts},{HOST}".lstrip(",")
    return exemption
