"""Find the nodes that run out of pod IP addresses before they reach their pod limit, which no scheduler checks."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.storage.interface import Store

# The host-local IPAM plugin gives no pod the network, gateway or broadcast address.
_RESERVED_ADDRESSES = 3


def find_small_cidrs(state: ClusterState) -> dict[str, int]:
    """Return the number of usable IPv4 addresses of each node that allows more pods than that, by `spec.podCIDR`."""
    networks = {}
    sizes = {}
    for node in () if state.server_profile else state.nodes:  # A simulator's kubelets ignore the field.
        primary = get_nested(node, "spec.podCIDR")
        for cidr in (get_nested(node, "spec.podCIDRs") or [primary]) if primary else ():
            with suppress(ValueError):  # An IPv6 range is taken to be large enough.
                network = IPv4Network(cidr, strict=False)
                networks[get_name(node)] = network
                limit = parse(get_nested(node, "status.allocatable.pods") or "0").nanos // 10**9
                if (size := network.num_addresses - _RESERVED_ADDRESSES) < limit:
                    sizes[primary] = size
    for pod in state.pods if sizes else ():
        name = get_nested(pod, "spec.nodeName")
        if name in networks and _holds_address(pod):
            for entry in get_nested(pod, "status.podIPs") or [{"ip": get_nested(pod, "status.podIP")}]:
                with suppress(ValueError):
                    # An address outside the range shows that the network plugin has its own pools, as Calico does.
                    if IPv4Address(entry.get("ip") or "") not in networks[name]:
                        return {}
    return sizes


def _holds_address(pod: JsonObject) -> bool:
    return not pod["spec"].get("hostNetwork") and not is_finished(pod)


def iter_full_nodes(store: Store, names: Iterable[str], small_cidrs: Mapping[str, int]) -> Iterator[str]:
    """Yield the nodes without a free address. An exact fit counts, because a surge pod may have needed one more."""
    for node in filter(None, (store.get(NODES, name) for name in names)):
        if (size := small_cidrs.get(get_nested(node.get_object(), "spec.podCIDR"))) is not None:
            pods = (stored.get_object() for stored in store.list_by_field(PODS, "spec.nodeName", node.name))
            if sum(map(_holds_address, pods)) >= size:
                yield node.name
