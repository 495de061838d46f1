"""A pod's host name, and the files with which a kubelet configures name resolution."""

from typing import NamedTuple

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.validation.spec import MAX_NAMESERVERS, MAX_SEARCH_PATHS

CLUSTER_DNS = "10.96.0.10"  # as in kubeadm and kind


class Resolver(NamedTuple):
    """A pod's DNS settings, before the kubelet cuts them to the limits of resolv.conf."""

    servers: list[str]
    searches: list[str]
    options: dict[str, str | None]


def list_hostnames(pod: JsonObject) -> list[str]:
    """Return a pod's fully qualified name, if it has one, and then its own name."""
    spec = pod["spec"]
    if spec.get("hostNetwork") or spec.get("hostnameOverride"):
        return [spec.get("hostnameOverride") or spec.get("nodeName", "")]
    name = (spec.get("hostname") or get_name(pod))[:63].rstrip("-.")
    if not spec.get("subdomain"):
        return [name]
    return [f"{name}.{spec['subdomain']}.{pod['metadata']['namespace']}.svc.cluster.local", name]


def get_hostname(pod: JsonObject) -> str:
    return list_hostnames(pod)[0 if pod["spec"].get("setHostnameAsFQDN") else -1]


def format_hosts_file(pod: JsonObject, pod_ip: str) -> str | None:
    """Return the `/etc/hosts` that a kubelet writes for a pod, or None if it copies the node's file."""
    spec = pod["spec"]
    if spec.get("hostNetwork"):
        return None
    lines = [
        "# Kubernetes-managed hosts file.",
        "127.0.0.1\tlocalhost",
        "::1\tlocalhost ip6-localhost ip6-loopback",
        "fe00::0\tip6-localnet",
        "fe00::0\tip6-mcastprefix",
        "fe00::1\tip6-allnodes",
        "fe00::2\tip6-allrouters",
        "\t".join([pod_ip, *list_hostnames(pod)]),
    ]
    if aliases := spec.get("hostAliases"):
        lines += ["", "# Entries added by HostAliases."]
        lines += ["\t".join([alias["ip"], *(alias.get("hostnames") or ())]) for alias in aliases]
    return "\n".join(lines) + "\n"


def build_resolver(pod: JsonObject) -> Resolver | None:
    """Return a pod's DNS settings, or None if they are based on those of the node."""
    spec = pod["spec"]
    policy = spec.get("dnsPolicy") or "ClusterFirst"
    if policy == "Default" or (policy == "ClusterFirst" and spec.get("hostNetwork")):
        return None
    config = spec.get("dnsConfig") or {}
    searches = config.get("searches") or []
    servers = config.get("nameservers") or []
    options = {option["name"]: option.get("value") for option in config.get("options") or ()}
    if policy != "None":
        namespace = pod["metadata"]["namespace"]
        searches = [f"{namespace}.svc.cluster.local", "svc.cluster.local", "cluster.local", *searches]
        servers = [CLUSTER_DNS, *servers]
        options = {"ndots": "5", **options}
    return Resolver(list(dict.fromkeys(servers)), list(dict.fromkeys(searches)), options)


def format_resolver_file(pod: JsonObject) -> str | None:
    """Return the `/etc/resolv.conf` that a kubelet writes for a pod, or None if it copies the node's file."""
    resolver = build_resolver(pod)
    if resolver is None:
        return None
    servers, searches, options = resolver
    lines = [f"search {' '.join(searches[:MAX_SEARCH_PATHS])}"] if searches else []
    lines += [f"nameserver {server}" for server in servers[:MAX_NAMESERVERS]]
    if options:
        lines.append("options " + " ".join(f"{name}:{value}" if value else name for name, value in options.items()))
    return "\n".join(lines) + "\n"
