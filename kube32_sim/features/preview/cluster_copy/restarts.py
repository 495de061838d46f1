"""Find what would differ if running pods started again under a new kubelet."""

from collections.abc import Collection

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.demand import Demand
from kube32_sim.apis.kube32.peripherals import GPIO
from kube32_sim.features.preview.cluster_copy.pod_roles import is_driver_pod
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.kubelet.board.ledger import read_board_demand


def list_pods_in_the_way(cluster: ClusterCopy, watched: Collection[str]) -> list[str]:
    """Return the keys of the other pods that could get a pin that a watched pod needs when it starts again.

    A board does not report which pins it gave to a pod that claims them by count, so its new kubelet chooses afresh.
    """
    store = cluster.store
    pods = (pod.get_object() for key in watched if (pod := store.get(PODS, key)))
    boards = sorted({pod["spec"]["nodeName"] for pod in pods if _needs_particular_pins(pod)})
    others = (
        pod for board in boards for pod in store.list_by_field(PODS, "spec.nodeName", board) if pod.key not in watched
    )
    return [
        pod.key
        for pod in others
        if (read_board_demand(pod.get_object()) or Demand()).counts and not is_driver_pod(pod.get_object())
    ]


def _needs_particular_pins(pod: JsonObject) -> bool:
    """Return whether a pod names a pin, or needs a channel, bus or device, which is wired to its own pins."""
    demand = read_board_demand(pod) or Demand()
    counts_wired_units = any(resource != GPIO for resource, _ in demand.counts)
    return bool(demand.named or demand.inputs or demand.device or counts_wired_units)
