"""Distribute the endpoints of a Service across EndpointSlices.

`build_slices` follows kube-controller-manager: pods stay in their current slice, new pods fill slices with free
capacity, and slices are never compacted. `build_numbered_slices` follows kube32, whose slices have no size limit.
"""

import zlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain, count, filterfalse

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import ALPHABET
from kube32_sim.apis.discovery.endpoints import (
    PodEndpoint,
    Ports,
    build_port,
    get_ip_families,
    group_by_ports,
    with_headless_label,
)

MAX_ENDPOINTS_PER_SLICE = 100
SERVICE_LABEL = "kubernetes.io/service-name"
MANAGED_BY = "endpointslice.kubernetes.io/managed-by"
MANAGER = "endpointslice-controller.k8s.io"


@dataclass(slots=True, eq=False)
class _PlannedSlice:
    """A slice being planned. `uids` are its current pods; `ports` and `members` are its desired content."""

    name: str
    family: str
    uids: Sequence[str] = ()
    ports: Ports = ()
    members: list[PodEndpoint] = field(default_factory=list)


def build_slices(
    service: JsonObject,
    entries: Sequence[PodEndpoint],
    existing: Iterable[JsonObject] = (),
    is_taken: Callable[[str], bool] = lambda _: False,
) -> list[JsonObject]:
    """Return the desired EndpointSlices of a Service, reusing the `existing` slices that the Service owns.

    An IP family without endpoints gets one empty slice. Names for which `is_taken` is true are not used for new slices.
    """
    owned = [_parse_slice(obj) for obj in existing if _get_owner_uid(obj) == service["metadata"]["uid"]]
    owned.sort(key=lambda slice_: slice_.name)
    names = filterfalse(is_taken, generate_names(service["metadata"], {slice_.name for slice_ in owned}))
    result: list[JsonObject] = []
    for family in get_ip_families(service):
        family_slices = [slice_ for slice_ in owned if slice_.family == family]
        slices = _assign_slices(family, group_by_ports(entries, family), family_slices, names)
        result += [_build_slice(service, slice_) for slice_ in slices]
    return result


def build_numbered_slices(
    service: JsonObject, entries: Sequence[PodEndpoint], is_service: Callable[[str], bool]
) -> list[JsonObject]:
    """Build a Service's EndpointSlices as kube32 does: one slice per IP family and set of ports.

    The slices have no size limit and are named `<service>`, `<service>-1` and so on. Numbered names for which
    `is_service` is true are skipped, because they belong to the first slice of another Service.
    """
    base = service["metadata"]["name"]
    names = chain([base], (name for number in count(1) if not is_service(name := f"{base}-{number}")))
    slices = [
        _build_slice(
            service, _PlannedSlice(next(names), family, (), ports, sorted(members, key=lambda entry: entry.sort_key))
        )
        for family in get_ip_families(service)
        for ports, members in sorted(group_by_ports(entries, family).items()) or [((), [])]
    ]
    for obj in slices:
        del obj["metadata"]["generateName"]
    return slices


def _get_owner_uid(obj: JsonObject) -> str:
    return next((owner["uid"] for owner in obj["metadata"].get("ownerReferences") or ()), "")


def _parse_slice(obj: JsonObject) -> _PlannedSlice:
    uids = [(endpoint.get("targetRef") or {}).get("uid", "") for endpoint in obj.get("endpoints") or ()]
    return _PlannedSlice(obj["metadata"]["name"], obj["addressType"], uids)


def generate_names(metadata: JsonObject, taken: set[str]) -> Iterator[str]:
    """Yield slice names that are not in `taken`, and add each one to that set.

    The names are derived deterministically from the name and UID in the Service's `metadata`.
    """
    for number in count():
        name = f"{metadata['name']}-{_generate_suffix(metadata['uid'], number)}"
        if name not in taken:
            taken.add(name)
            yield name


def _generate_suffix(uid: str, number: int) -> str:
    rest = zlib.crc32(f"{uid}/{number}".encode())
    letters = []
    for _ in range(5):
        rest, letter = divmod(rest, len(ALPHABET))
        letters.append(ALPHABET[letter])
    return "".join(letters)


def _assign_slices(
    family: str, groups: dict[Ports, list[PodEndpoint]], existing: Sequence[_PlannedSlice], names: Iterator[str]
) -> list[_PlannedSlice]:
    """Assign the endpoints of one IP family, grouped by ports, to existing or new slices."""
    slices_by_ports, spare = _match_existing_slices(groups, existing)
    result: list[_PlannedSlice] = []
    for ports, entries in sorted(groups.items()):
        slices = slices_by_ports.get(ports, [])
        result += _fill_slices(family, ports, entries, slices, spare, names)
    return result or [_reuse_or_create_slice(family, spare, names)]


def _match_existing_slices(
    groups: dict[Ports, list[PodEndpoint]], existing: Sequence[_PlannedSlice]
) -> tuple[dict[Ports, list[_PlannedSlice]], list[_PlannedSlice]]:
    """Match existing slices to port sets and return `(slices by ports, spare slices)`.

    A slice belongs to the port set that most of its pods now have. It is spare if none of its pods is still an
    endpoint.
    """
    ports_by_uid = {entry.uid: ports for ports, entries in groups.items() for entry in entries}
    slices_by_ports: dict[Ports, list[_PlannedSlice]] = {}
    spare = []
    for slice_ in existing:
        counts = Counter(ports_by_uid[uid] for uid in slice_.uids if uid in ports_by_uid)
        if not counts:
            spare.append(slice_)
            continue
        most_common = min(counts, key=lambda ports: (-counts[ports], ports))
        slices_by_ports.setdefault(most_common, []).append(slice_)
    return slices_by_ports, spare


def _fill_slices(
    family: str,
    ports: Ports,
    entries: list[PodEndpoint],
    slices: list[_PlannedSlice],
    spare: list[_PlannedSlice],
    names: Iterator[str],
) -> list[_PlannedSlice]:
    """Distribute endpoints that have the same ports across slices, and return those slices.

    An endpoint stays in its current slice. New endpoints go to the fullest slices with free capacity, and then to spare
    or new slices.
    """
    slice_by_uid = {uid: slice_ for slice_ in slices for uid in slice_.uids}
    unassigned = []
    for entry in entries:
        slice_ = slice_by_uid.get(entry.uid)
        if slice_ is None:
            unassigned.append(entry)
        else:
            slice_.members.append(entry)
    result = list(slices)
    for slice_ in sorted(slices, key=lambda slice_: (-len(slice_.members), slice_.name)):
        free = MAX_ENDPOINTS_PER_SLICE - len(slice_.members)
        slice_.members += unassigned[:free]
        unassigned = unassigned[free:]
    while unassigned:
        slice_ = _reuse_or_create_slice(family, spare, names)
        slice_.members = unassigned[:MAX_ENDPOINTS_PER_SLICE]
        unassigned = unassigned[MAX_ENDPOINTS_PER_SLICE:]
        result.append(slice_)
    for slice_ in result:
        slice_.ports = ports
        slice_.members.sort(key=lambda entry: entry.sort_key)
    return result


def _reuse_or_create_slice(family: str, spare: list[_PlannedSlice], names: Iterator[str]) -> _PlannedSlice:
    """Remove and return the first slice in `spare`, or create a slice if `spare` is empty."""
    return spare.pop(0) if spare else _PlannedSlice(next(names), family)


def _build_slice(service: JsonObject, slice_: _PlannedSlice) -> JsonObject:
    metadata = service["metadata"]
    labels = {
        **metadata.get("labels", {}),
        MANAGED_BY: MANAGER,
        SERVICE_LABEL: metadata["name"],
    }
    owner = {"apiVersion": "v1", "kind": "Service", "name": metadata["name"], "uid": metadata["uid"]}
    return {
        "metadata": {
            "name": slice_.name,
            "generateName": f"{metadata['name']}-",
            "namespace": metadata["namespace"],
            "generation": 1,
            "labels": with_headless_label(service, labels),
            "ownerReferences": [{**owner, "controller": True, "blockOwnerDeletion": True}],
        },
        "addressType": slice_.family,
        "endpoints": [entry.endpoint for entry in slice_.members],
        "ports": [build_port(*port, in_slice=True) for port in slice_.ports],
    }
