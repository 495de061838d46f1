"""Read which pins, ADC channels, buses and I2C device a pod asks a board for."""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.i2c_devices import I2C_DEVICE, I2C_DEVICE_SYNTAX, I2cDevice, parse_i2c_device
from kube32_sim.apis.kube32.peripherals import GPIO, PERIPHERALS, PSRAM, UNIT_PREFIXES, Unit
from kube32_sim.apis.kube32.pin_annotations import is_pin_annotation, parse_number

_DOMAINS = ("esp32.io/", "esp.io/")
_INPUT_PREFIX = "esp32.io/gpio-input-"
_NAMED_PREFIXES = {_INPUT_PREFIX: GPIO, **UNIT_PREFIXES}


class Demand(NamedTuple):
    """What a pod needs of a board's peripherals. All tuples are sorted.

    Attributes:
        named: The pins, channels and buses that it requests by name, as in `esp32.io/gpio-4`.
        inputs: The pins that it requests only for reading.
        counts: The amounts that it requests by count, by resource.
        routes: The annotations in which it chooses the pins of its buses and RMT channels, with their values.
        device: Its device on a shared I2C bus.
        problem: Why no board would grant its requests, or None.
    """

    named: tuple[Unit, ...] = ()
    inputs: tuple[int, ...] = ()
    counts: tuple[tuple[str, int], ...] = ()
    routes: tuple[tuple[str, str], ...] = ()
    device: I2cDevice | None = None
    problem: str | None = None

    def count_by_resource(self) -> Counter[str]:
        """Count the requested pins, channels and buses by resource, excluding the pins that the buses occupy."""
        units = {*self.named, *((GPIO, pin) for pin in self.inputs)}
        return Counter(dict(self.counts)) + Counter(resource for resource, _ in units)


def select_peripheral_annotations(annotations: Mapping[str, str]) -> dict[str, str]:
    """Return the annotations that `read_demand` reads."""
    return {name: value for name, value in annotations.items() if name == I2C_DEVICE or is_pin_annotation(name)}


def list_granted_requests(spec: JsonObject) -> list[JsonObject]:
    """Return the quantities by which a board grants hardware: each container's requests, or else its limits."""
    resources = [container.get("resources") or {} for container in spec.get("containers") or ()]
    return [entry.get("requests") or entry.get("limits") or {} for entry in resources]


def read_demand(
    requests: Iterable[JsonObject], annotations: Mapping[str, str], *, claims_zero_amounts: bool = False
) -> Demand | None:
    """Return what a pod needs, or None if it needs no peripheral.

    Args:
        requests: The quantities of each container.
        annotations: Those of the pod.
        claims_zero_amounts: Naming a unit claims it even with an amount of 0, as it does before firmware 0.2.
    """
    amounts = [
        ("esp32.io/" + name.partition("/")[2], parse_amount(text))
        for quantities in requests
        for name, text in quantities.items()
        if name.startswith(_DOMAINS)
    ]
    if not amounts and I2C_DEVICE not in annotations:
        return None
    problem = None
    named: set[Unit] = set()
    inputs: set[int] = set()
    counts = Counter[str]()
    for name, amount in amounts:
        if name in PERIPHERALS and PERIPHERALS[name].layout == "channel":
            counts[name] = max(counts[name], min(amount, 1))
            if amount > 1:
                problem = f"{amount} channels of {name} were requested, but a pod can claim only one channel"
        elif name in PERIPHERALS:
            counts[name] += amount
        elif prefix := next(filter(name.startswith, _NAMED_PREFIXES), None):
            number = parse_number(name.removeprefix(prefix))
            if number is None:
                problem = f"{name} is invalid: {prefix} must be followed by a number"
            elif not amount and not claims_zero_amounts:
                continue
            elif prefix == _INPUT_PREFIX:
                inputs.add(number)
            else:
                named.add((_NAMED_PREFIXES[prefix], number))
    device = None
    if text := annotations.get(I2C_DEVICE):
        try:
            device = parse_i2c_device(text)
        except ValueError as error:
            problem = problem or f'Invalid {I2C_DEVICE} "{text}": {error} (want "{I2C_DEVICE_SYNTAX}")'
    counts = +counts
    if not (named or inputs or counts or device or problem):
        return None
    return Demand(
        named=tuple(sorted(named)),
        inputs=tuple(sorted(inputs)),
        counts=tuple(sorted(counts.items())),
        routes=tuple(sorted((name, value) for name, value in annotations.items() if is_pin_annotation(name))),
        device=device,
        problem=problem,
    )


def is_misspelled_resource(name: str) -> bool:
    """Return whether a resource is in one of the boards' domains, but means nothing to them."""
    canonical = f"esp32.io/{name.partition('/')[2]}"
    return (
        name.startswith(_DOMAINS)
        and canonical not in (*PERIPHERALS, PSRAM)
        and not canonical.startswith(tuple(_NAMED_PREFIXES))
    )
