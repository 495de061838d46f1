"""Scripted Nodes with the wiring and the storage of each type of board, and random pods that compete for them."""

from collections.abc import Iterable
from random import Random

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import container, node, pod

GENERIC = "1/1e7fe0027fffe/1/0/3ff/3/0/6/0102030405060708090afefefefefefe0809fefe1112fefefefe"
"""What kube32's own kubelet reports for an idle `generic` board."""

IDLE_REPORTS = {
    "generic": GENERIC,
    "cardputer": "1/1e00000270406/1/100000000000/203/1/0/2/0102fefefefefefefe0afefefefefefe0201fefe0201fefe2cfe",
    "atoms3-lite": "1/2c0000001e6/0/10/f3/1/0/2/0102fefe05060708fefefefefefefefe0201fefe0201fefe04fe",
    "s31-coreboard": "1/3fdc803f0000f/2000000000000000/0/ff/3/0/6/2a2b2c2d2e2f3031fefefefefefefefe0203fefe2627fefefefe",
    "esp-mosaico": "1/a1c040000fbd30/80/0/70/1/0/0/fefefefe2e2f30fefefefefefefefefefffffefefefefefefefe",
    "atoms3r-cam": "1/2c0000001e6/0/0/f3/1/0/2/0102fefe05060708fefefefefefefefe0201fefe0201fefefefe",
    "esp32": "1/9f0eeff035/0/0/f9/3/0/6/24fefe2720212223fefefefefefefefe1516fefe1110fefefefe",
    "esp32-s3": "1/1e7f80027fffe/1/0/3ff/3/0/6/0102030405060708090afefefefefefe0809fefe1112fefefefe",
    "esp32-s3-psram8": "1/1e7c00027fffe/1/0/3ff/3/0/6/0102030405060708090afefefefefefe0809fefe1112fefefefe",
    "esp32-c3": "1/4fb/200/0/1b/1/0/2/0001fe0304fefefefefefefefefefefe0405fefe0607fefefefe",
    "esp32-c6": "1/fcbfff/0/0/7f/1/0/2/00010203040506fefefefefefefefefe1716fefe0a0bfefefefe",
    # A Linux board of kube32 has no pins, and its own drivers for everything.
    "fixed-drivers": "1/0/0/0/0/3/0/0/fefefefefefefefefefefefefefefefefffffffffefefefeffff",
}
"""They are written out, so that a change of the simulator's boards changes no recorded scenario."""

MASKS = ("gpio", "input", "rmt-tx-pin", "adc", "i2c", "shared", "uart")
POPULAR_PINS = (0, 1, 2, 4, 5, 7, 8, 9, 10, 17, 20, 38, 44, 46, 61)
CLAIM_SIZES = ("4Ki", "32Ki", "64Ki", "128Ki", "200Ki", "384Ki", "1Mi", "1Gi")


def read_masks(report: str) -> dict[str, int]:
    return {name: int(mask, 16) for name, mask in zip(MASKS, report.split("/")[1:-1], strict=True)}


def with_masks(report: str, masks: dict[str, int]) -> str:
    return "/".join(["1", *(f"{masks[name]:x}" for name in MASKS), report.rpartition("/")[2]])


def count_peripherals(report: str) -> dict[str, str]:
    masks = read_masks(report)
    return {f"esp32.io/{name}": str(masks[name].bit_count()) for name in ("gpio", "adc", "i2c", "uart")}


def wired_board(
    name: str,
    report: str = GENERIC,
    *,
    memory: str = "1Mi",
    storage: tuple[str, str, str] | None = ("flash", "384Ki", "384Ki"),
    devices: Iterable[str] = (),
) -> JsonObject:
    """Return a Ready Node that reports these free peripherals. `storage` is its medium, capacity and free space."""
    resources = {"memory": memory, "pods": "64", "esp32.io/rmt-tx": "2", "esp32.io/rmt-rx": "2"}
    resources |= count_peripherals(report) | {f"hardware.kube32.io/{device}": "64" for device in devices}
    annotations = {"kube32.io/free-peripherals": report, "kube32.io/memory-free": memory}
    if storage:
        annotations |= {
            f"kube32.io/storage-{key}": storage[index] for index, key in enumerate(("medium", "capacity", "free"))
        }
    result = node(name, resources)
    result["metadata"]["annotations"] = annotations
    return result


def draw_board(random: Random, name: str) -> JsonObject:
    storage = random.choice(
        [
            ("flash", "384Ki", "384Ki"),
            ("flash", "384Ki", "100Ki"),
            ("flash", "64Ki", "64Ki"),
            ("sd", "8Gi", "2Gi"),
            None,
        ]
    )
    devices = random.sample(["keyboard", "speaker", "led", "chip-temp"], random.randint(0, 3))
    report = random.choice(list(IDLE_REPORTS.values()))
    return wired_board(name, report, memory=random.choice(["512Ki", "1Mi"]), storage=storage, devices=devices)


def draw_peripherals(random: Random) -> tuple[dict[str, str], dict[str, str]]:
    """Return the requests and annotations of a pod with up to three kinds of peripheral."""
    requests, annotations = {}, {}
    first, second = random.sample(POPULAR_PINS, 2)
    kinds = ("pin", "pin", "input", "channel", "channel", "count", "count", "i2c", "uart", "rmt", "device", "needs")
    for kind in sorted(set(random.choices(kinds, k=random.choice([0, 1, 1, 1, 2, 2, 3])))):
        match kind:
            case "pin":
                requests[f"esp32.io/gpio-{random.choice(POPULAR_PINS)}"] = random.choice("01111111")
            case "input":
                requests[f"esp32.io/gpio-input-{random.choice([0, 0, 2, 7, 9, 61])}"] = "1"
            case "channel":
                requests[f"esp32.io/adc1-channel-{random.choice([0, 1, 1, 3, 4, 7, 9])}"] = "1"
            case "count":
                name, most = random.choice([("gpio", 12), ("gpio", 4), ("adc", 4), ("i2c", 2), ("uart", 1)])
                requests[f"esp32.io/{name}"] = str(random.randint(1, most))
            case "i2c":
                route = f"i2c-bus-{random.choice('001')}"
                requests[f"esp32.io/{route}"] = "1"
                annotations |= {f"kube32.io/{route}": f"sda={first},scl={second}"} if random.random() < 0.4 else {}
            case "uart":
                route = f"uart-{random.choice('112')}"
                requests[f"esp32.io/{route}"] = "1"
                annotations |= {f"kube32.io/{route}": f"tx={second},rx=6"} if random.random() < 0.4 else {}
            case "rmt":
                route = random.choice(["rmt-tx", "rmt-rx"])
                requests[f"esp32.io/{route}"] = "1"
                annotations |= {f"kube32.io/{route}": f"pin={first}"} if random.random() < 0.6 else {}
            case "device":
                annotations["kube32.io/i2c-device"] = (
                    f"bus={random.choice('0001')},addr={random.choice(['0x76', '0x77'])}"
                )
            case "needs":
                annotations["kube32.io/needs"] = random.choice(["keyboard", "AUDIO, led", "led,laser,keyboard"])
                annotations["kube32.io/migration"] = random.choice(["Auto", "Auto", "Never"])
                annotations["kube32.io/placement"] = "hardware"
    return requests, annotations


def draw_pod(random: Random, name: str, claim: str | None) -> JsonObject:
    hardware, annotations = draw_peripherals(random)
    requests = {"memory": f"{random.randint(16, 100)}Ki", **hardware}
    if claim is None:
        return pod(name, requests, requests, metadata={"annotations": annotations})
    main = container(requests, requests, volumeMounts=[{"name": "data", "mountPath": "/data"}])
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": claim}}
    return pod(name, metadata={"annotations": annotations}, containers=[main], volumes=[volume])
