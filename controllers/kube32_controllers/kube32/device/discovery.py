"""Create a Device for each known I2C chip that a node reports."""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from hashlib import sha256
from typing import NamedTuple

import orjson

from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.node_state import has_kube32_kubelet
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.kube32 import I2C_DEVICES, I2C_LABEL_PREFIX
from kube32_sim.apis.kube32.strategy import DRIVERS, validate_device_spec
from kube32_sim.client import DEVICES, NODES, Resource
from kube32_sim.client.runtime.controller import Action, Controller, Create, Delete, Lister, ReconcileResult

COMPONENT = "device-controller"
DISCOVERED_LABEL = "kube32.io/discovered"
DRIVER_LABEL = "kube32.io/driver"
_LABEL_VALUE = re.compile(r"bus-([01])(?:\.mux-(7[0-7])\.([0-7]))?")


class DetectedChip(NamedTuple):
    """An I2C chip that a node has detected and for which a driver exists.

    `i2c` is the chip's location, in the format of a Device's `spec.i2c`.
    """

    driver: str
    name: str
    i2c: JsonObject


def iter_detected_chips(node: JsonObject) -> Iterator[DetectedChip]:
    """Yield the I2C chips that a node reports, skipping malformed entries.

    The chips are read from the `I2C_DEVICES` annotation, or from the labels if that annotation is missing or cannot be
    parsed. The labels of kube32's own kubelet do not count, because it also labels a chip that it cannot identify.
    """
    try:
        entries = list(orjson.loads(get_annotations(node)[I2C_DEVICES]))
    except KeyError, TypeError, ValueError:
        entries = [] if has_kube32_kubelet(node) else list(_parse_i2c_labels(node["metadata"].get("labels", {})))
    for entry in entries:
        with suppress(KeyError, TypeError, ValueError):
            i2c: JsonObject = {"bus": int(entry["bus"]), "address": f"0x{int(entry['address'], 16):02x}"}
            if entry.get("mux"):
                i2c["mux"] = {"address": f"0x{int(entry['mux'], 16):02x}", "channel": int(entry["channel"])}
            driver = entry["driver"]
            if not any(validate_device_spec({"driver": driver, "nodeName": get_name(node), "i2c": i2c})):
                yield DetectedChip(driver=driver, name=str(entry.get("chip") or DRIVERS[driver].chip), i2c=i2c)


def _parse_i2c_labels(labels: dict[str, str]) -> Iterator[JsonObject]:
    for name, driver in DRIVERS.items():
        for address in driver.addresses:
            if match := _LABEL_VALUE.fullmatch(labels.get(I2C_LABEL_PREFIX + address, "")):
                yield {"driver": name, "address": address, "bus": match[1], "mux": match[2], "channel": match[3]}


def describe_unused_labels(labels: dict[str, str]) -> Iterator[str]:
    """Yield a warning for each I2C label of a node from which no Device is discovered."""
    for name, value in labels.items():
        if name.startswith(I2C_LABEL_PREFIX) and not any(_parse_i2c_labels({name: value})):
            addresses = ", ".join(sorted({address for driver in DRIVERS.values() for address in driver.addresses}))
            yield (
                f"label {name}={value} attaches no sensor; write it as in {I2C_LABEL_PREFIX}0x77=bus-0, with one of "
                f"the addresses {addresses}"
            )


def _build_device(node: str, chip: DetectedChip) -> JsonObject:
    mux = chip.i2c.get("mux")
    channel = f"-m{mux['address'][2:]}c{mux['channel']}" if mux else ""
    name = f"{chip.driver}-{node.replace('.', '-')}-b{chip.i2c['bus']}{channel}-{chip.i2c['address'][2:]}"
    if len(name) > 63:  # The name is also that of a Service. The hash keeps a truncated name unique.
        name = f"{name[:54]}-{sha256(name.encode()).hexdigest()[:8]}"
    return {
        "metadata": {"name": name, "labels": {DISCOVERED_LABEL: "true", DRIVER_LABEL: chip.driver}},
        "spec": {"driver": chip.driver, "nodeName": node, "i2c": chip.i2c},
    }


def is_discovered(device: JsonObject) -> bool:
    return get_labels(device).get(DISCOVERED_LABEL) == "true"


def _get_node_name(device: JsonObject) -> str:
    return str(device["spec"].get("nodeName") or device["status"].get("nodeName", ""))


def _plan_replacements(devices: Sequence[JsonObject]) -> Iterator[Action]:
    """Yield the deletion of each discovered Device of a node for whose chip a user has written another."""
    written = [device for device in devices if not is_discovered(device) and "i2c" in device["spec"]]
    for device in filter(is_discovered, devices):
        metadata = device["metadata"]
        other = next((other for other in written if other["spec"]["i2c"] == device["spec"].get("i2c")), None)
        if other is not None and not is_terminating(device):
            message = f"Device {get_name(other)} was written for the same chip"
            cause = Cause(COMPONENT, "Replaced", message, build_cause_ref("Device", other))
            yield Delete(DEVICES, metadata["namespace"], metadata["name"], metadata["uid"], cause=cause)


class DeviceDiscoveryController(Controller):
    """Creates a Device in the default namespace for each detected chip that has no Device yet.

    A Device that a user writes for the same chip replaces the discovered one. The reconcile keys are node names.
    """

    watches = (NODES, DEVICES)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        return (get_name(obj) if resource == NODES else _get_node_name(obj),)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        node = lister.get(NODES, "", key)
        chips = iter_detected_chips(node) if node is not None else ()
        existing = [device for device in lister.list(DEVICES) if _get_node_name(device) == key]
        claimed = [device["spec"].get("i2c") for device in existing]
        devices = (_build_device(key, chip) for chip in chips if chip.i2c not in claimed)
        missing = (device for device in devices if lister.get(DEVICES, "default", get_name(device)) is None)
        creations = (Create(DEVICES, "default", device) for device in missing)
        return ReconcileResult((*_plan_replacements(existing), *creations))
