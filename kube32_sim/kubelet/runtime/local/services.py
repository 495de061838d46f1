"""Decide which Service names resolve for local programs. All functions are pure."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.meta import get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.discovery.endpoints import resolve_target_port, selects_pods
from kube32_sim.kubelet.runtime.network_files import list_hostnames


class Backend(NamedTuple):
    """A pod with a local program. `is_isolated` says that it has no program on the host's network."""

    pod: JsonObject
    is_isolated: bool


class LocalService(NamedTuple):
    """A Service that selects local programs.

    Attributes:
        names: The names that resolve to the loopback address, without the namespace.
        problem: Why its name does not lead to all of its ports, as a clause that can follow "because", or "".
    """

    service: JsonObject
    backends: Sequence[Backend]
    names: Sequence[str]
    problem: str


def find_local_service(service: JsonObject, candidates: Iterable[Backend]) -> LocalService | None:
    """Return what a Service's name leads to, or None if it selects none of the pods."""
    backends = [backend for backend in candidates if _selects(service, backend.pod)]
    if not backends:
        return None
    name = get_name(service)
    pods = [backend.pod for backend in backends if not backend.is_isolated]
    if not pods:
        return LocalService(service, backends, (), "its pods have `network: isolated`")
    if service["spec"].get("clusterIP") == "None":  # Clients of a headless Service connect to the pods' own ports.
        hosts = [pod["spec"].get("hostname") for pod in pods if pod["spec"].get("subdomain") == name]
        return LocalService(service, backends, [name, *(f"{host}.{name}" for host in hosts if host)], "")
    ports = service["spec"].get("ports") or ()
    mapped = [port for port in ports if any(resolve_target_port(port, pod) != port["port"] for pod in pods)]
    problem = " and ".join(
        f"its port {port['port']} differs from its target port {port['targetPort']}" for port in mapped
    )
    # If every port differs from its target port, give the Service no host name. Ports are not translated, so the name
    # would only lead to whatever else listens on the host.
    return LocalService(service, backends, [name] if len(mapped) < len(ports) else (), problem)


def format_problem(local: LocalService) -> str:
    extent = "on all of its ports" if local.names else "by its name"
    return (
        f'local programs cannot reach the Service "{get_name(local.service)}" {extent}, because {local.problem}; '
        "webhooks are not affected"
    )


def format_hosts_entries(pod: JsonObject, services: Iterable[LocalService], api_address: str = "127.0.0.1") -> str:
    """Return the lines that a pod's `/etc/hosts` has in addition to the host's.

    The names of the `kubernetes` Service lead to `api_address`, the IP address at which the pod reaches the simulator.
    """
    entries = [("127.0.0.1", list_hostnames(pod))]
    entries += [(alias["ip"], alias.get("hostnames") or []) for alias in pod["spec"].get("hostAliases") or ()]
    targets = [(api_address, "default", "kubernetes")]
    targets += [
        ("127.0.0.1", local.service["metadata"]["namespace"], name) for local in services for name in local.names
    ]
    for address, namespace, name in targets:
        suffixes = [f".{namespace}{domain}" for domain in (".svc.cluster.local", ".svc.cluster.local.", ".svc", "")]
        if namespace == pod["metadata"]["namespace"]:
            suffixes.append("")
        entries.append((address, [name + suffix for suffix in suffixes]))
    return "".join(f"{address}\t{' '.join(names)}\n" for address, names in entries)


def _selects(service: JsonObject, pod: JsonObject) -> bool:
    is_in_namespace = service["metadata"]["namespace"] == pod["metadata"]["namespace"]
    return is_in_namespace and selects_pods(service) and service["spec"]["selector"].items() <= get_labels(pod).items()
