"""The NodeVolumeLimits plugin: a CSINode limits how many volumes of each driver its node can attach."""

from collections import Counter, defaultdict
from collections.abc import Iterator

from kube32_sim.apis.csi import CSIVolume, find_csi_volume, get_driver_name
from kube32_sim.apis.default_classes import get_storage_class
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.kubernetes.model import KubernetesPod
from kube32_sim.scheduler.kubernetes.snapshot import Rejection, SchedulingCycle


def filter_volume_limits(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject nodes on which the pod's volumes would exceed a driver's limit. A shared volume counts once."""
    if not cycle.pod.claims and not cycle.pod.disks:
        return
    snapshot = cycle.snapshot
    wanted = set(_iter_volumes(cycle.pod, snapshot.cache))
    limits = list(_iter_limits(cycle, {volume.driver for volume in wanted}))
    if not limits:
        return
    attached = _group_attachments_by_node(snapshot.cache)
    references = cycle.sum_pods(_count_references)
    exceeded = ~snapshot.select_all_nodes()
    for node, driver, limit in limits:
        row = snapshot.rows[node]
        if references[row] + len(attached[node]) + len(wanted) <= limit:
            continue  # Far from the limit, there is no need to look up the volumes of the node's pods.
        used = {volume for pod in _list_pods(cycle, node) for volume in _iter_volumes(pod, snapshot.cache)}
        added = sum(volume.driver == driver for volume in wanted - used)
        # A volume that no pod uses still occupies a slot until it is detached.
        occupied = sum(volume.driver == driver for volume in used | attached[node])
        if added and occupied + added > limit:
            exceeded[row] = True
    yield Rejection(exceeded, "node(s) exceed max volume count", resolvable=True)


def _iter_limits(cycle: SchedulingCycle, drivers: set[str]) -> Iterator[tuple[str, str, int]]:
    """Yield the node, driver and limit for each limit on one of `drivers`."""
    for node, csi_node in cycle.snapshot.cache.get_objects("CSINode").items():
        for driver in csi_node["spec"].get("drivers") or ():
            limit = (driver.get("allocatable") or {}).get("count")
            if limit is not None and driver["name"] in drivers and node in cycle.snapshot.rows:
                yield node, driver["name"], limit


def _count_references(pod: KubernetesPod) -> int:
    return len(pod.claims) + len(pod.disks)


def _list_pods(cycle: SchedulingCycle, node: str) -> list[KubernetesPod]:
    """Return the distinct pods on a node, with the cycle's hypothetical changes applied."""
    replicas = Counter(cycle.snapshot.bound[node].values())
    for change in cycle.changes:
        if change.row == cycle.snapshot.rows[node]:
            replicas[change.pod] += change.delta
    return [pod for pod, count in replicas.items() if count > 0]


def _iter_volumes(pod: KubernetesPod, cache: SchedulerCache) -> Iterator[CSIVolume]:
    """Yield the CSI volumes of a pod. A claim without a volume counts against the provisioner of its class."""
    yield from filter(None, map(find_csi_volume, pod.disks))
    claims = cache.get_objects("PersistentVolumeClaim", pod.namespace)
    for name in pod.claims.keys() & claims.keys():
        claim = claims[name]
        if volume := cache.get_objects("PersistentVolume").get(claim["spec"].get("volumeName", "")):
            if found := find_csi_volume(volume["spec"]):
                yield found
        elif storage_class := cache.get_objects("StorageClass").get(get_storage_class(claim)):
            yield CSIVolume(get_driver_name(storage_class["provisioner"]), f"claim {pod.namespace}/{name}")


def _group_attachments_by_node(cache: SchedulerCache) -> defaultdict[str, set[CSIVolume]]:
    volumes = cache.get_objects("PersistentVolume")
    attached = defaultdict[str, set[CSIVolume]](set)
    for attachment in cache.get_objects("VolumeAttachment").values():
        spec = attachment["spec"]
        volume = volumes.get(spec["source"].get("persistentVolumeName", ""))
        if volume and "csi" in volume["spec"]:
            attached[spec["nodeName"]].add(CSIVolume(spec["attacher"], volume["spec"]["csi"]["volumeHandle"]))
    return attached
