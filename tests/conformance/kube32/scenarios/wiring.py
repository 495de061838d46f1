"""The pins, channels and storage that boards report since release 0.2.0, and which pods get them."""

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import NODES, PODS, get_node, pod
from tests.conformance.kube32.placement import note_placements
from tests.conformance.kube32.release_objects import CLAIMS, claim
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.scenarios.claims import wait_for_placement, writer
from tests.conformance.kube32.scenarios.kubelets import (
    FIRST_NODE,
    MEMORY,
    WITH_KUBELETS,
    describe_outcome,
    run_pod,
    wait_for_nodes,
)
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server
from tests.conformance.kube32.wired_boards import GENERIC, IDLE_REPORTS, wired_board

FREE_PERIPHERALS = "kube32.io/free-peripherals"


def user(name: str, requests: str = "", annotations: dict[str, str] | None = None, **spec: object) -> JsonObject:
    """Return a pod with requests such as `gpio=2 uart-1`, and with annotations under `kube32.io/`."""
    pairs = (request.partition("=") for request in requests.split())
    amounts = MEMORY | {f"esp32.io/{resource}": amount or "1" for resource, _, amount in pairs}
    metadata = {"annotations": {f"kube32.io/{key}": text for key, text in (annotations or {}).items()}}
    return pod(name, amounts, amounts, metadata=metadata, **spec)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def placement(server: Server) -> None:
    generic = [wired_board("a")]
    cardputer = [wired_board("a", IDLE_REPORTS["cardputer"])]
    fixed = [wired_board("a", IDLE_REPORTS["fixed-drivers"])]
    device = {"i2c-device": "bus=0,addr=0x76"}
    other_device = {"i2c-device": "bus=0,addr=0x77"}
    note_placements(server, "absent pin", [*cardputer, wired_board("b")], user("p", "gpio-5"), user("q", "gpio-5"))
    inputs = [user("p", "gpio-0"), user("q", "gpio-input-0"), user("r", "gpio-input-0")]
    note_placements(server, "input pin", generic, *inputs)
    note_placements(server, "channel, then its pin", generic, user("p", "adc1-channel-1"), user("q", "gpio-2"))
    note_placements(server, "pin, then its channel", generic, user("p", "gpio-2"), user("q", "adc1-channel-1"))
    note_placements(server, "both in one pod", generic, user("p", "gpio-2 adc1-channel-1"))
    note_placements(
        server, "buses on the same pins", cardputer, user("p", "i2c"), user("q", "uart"), user("r", "adc=2")
    )
    routed = user("p", "uart-1", {"uart-1": "tx=4,rx=5"})
    note_placements(server, "chosen pins", generic, routed, user("q", "gpio-17"), user("r", "gpio-4"))
    note_placements(server, "no default pins", generic, user("p", "i2c-bus-1"), user("q", "rmt-rx"))
    note_placements(
        server, "transmitter's pin", cardputer, user("p", "gpio-44"), user("q", "rmt-tx"), user("r", "rmt-tx")
    )
    chosen = user("r", "i2c-bus-1", {"i2c-bus-1": "sda=1,scl=2"})
    note_placements(server, "fixed drivers", fixed, user("p", "i2c-bus-0"), user("q", "rmt-tx"), chosen)
    counted = [user("p", "gpio=2"), user("q", "gpio-2"), user("r", "gpio-3")]
    note_placements(server, "count takes the lowest", generic, *counted)
    sharers = [user("p", "", device), user("q", "", other_device), user("r", "", device), user("s", "gpio-8")]
    note_placements(server, "shared bus", generic, *sharers)
    note_placements(server, "count takes the device's pins", cardputer, user("p", "gpio=1", device))
    note_placements(server, "amount of 0", generic, user("p", "gpio-19=0"))
    note_placements(server, "malformed device", generic, user("p", "", {"i2c-device": "bus=0"}))
    note_placements(server, "malformed report", [wired_board("a", GENERIC[:-1])], user("p"), user("q", "gpio-1"))


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def needed_devices(server: Server) -> None:
    boards = [wired_board("a"), wired_board("b", memory="512Ki", devices=["keyboard", "speaker"])]
    follows = {"migration": "Auto", "placement": "hardware"}
    for needs in ("keyboard", "AUDIO, hardware.kube32.io/keyboard", "led,keyboard", "laser,led"):
        note_placements(server, needs, boards, user("p", "", {"needs": needs, **follows}))
    note_placements(server, "without following", boards, user("p", "", {"needs": "keyboard"}))


def place_claim(server: Server, name: str, size: str) -> str | None:
    server.create(CLAIMS, claim(name, resources={"requests": {"storage": size}}))
    return wait_for_placement(server, writer(name, name))


@scenario(firmwares=SINCE_0_2)
def sizes_of_claims(server: Server) -> None:
    server.create(NODES, wired_board("a", storage=("flash", "384Ki", "200Ki")))
    server.note("above the free space", place_claim(server, "large", "201Ki"))
    server.remove_pod("large")
    server.note("the free space", place_claim(server, "first", "200Ki"))
    server.note("above the rest", place_claim(server, "second", "185Ki"))
    server.note("the rest", place_claim(server, "third", "184Ki"))
    server.remove_pod("first")
    server.wait(1)
    server.note("after a pod's deletion", get_node(server.get_pod("second")))
    server.delete(f"{CLAIMS}/first")
    server.note("after its claim's deletion", server.wait_for(lambda: get_node(server.get_pod("second"))))


@scenario(firmwares=SINCE_0_2)
def medium_without_sizes(server: Server) -> None:
    board = wired_board("a", storage=None)
    board["metadata"]["annotations"]["kube32.io/storage-medium"] = "flash"
    server.expect_warning(server.post(NODES, board), "takes no claim without its sizes")
    server.note("placement", place_claim(server, "data", "1Ki"))


def read_report(server: Server) -> list[str]:
    node = server.get(f"{NODES}/{FIRST_NODE}").body
    counts = (node["status"]["allocatable"][f"esp32.io/{name}"] for name in ("gpio", "adc", "i2c", "uart", "rmt-tx"))
    return [node["metadata"]["annotations"][FREE_PERIPHERALS], *counts]


@scenario(WITH_KUBELETS, firmwares=SINCE_0_2)
def reports_of_a_board(server: Server) -> None:
    wait_for_nodes(server)
    server.note("idle", read_report(server))
    allocatable = server.get(f"{NODES}/{FIRST_NODE}")["status.allocatable"]
    server.note("devices", {name: allocatable.get(f"hardware.kube32.io/{name}") for name in ("ipc", "chip-temp")})
    holders = [
        user("channel", "adc1-channel-1", nodeName=FIRST_NODE),
        user("pin", "gpio-4 gpio-input-0 gpio-19=0", nodeName=FIRST_NODE),
        user("count", "gpio=2 adc=1", nodeName=FIRST_NODE),
        user("device", "", {"i2c-device": "bus=0,addr=0x76"}, nodeName=FIRST_NODE),
        user("routes", "uart rmt-tx", {"rmt-tx": "pin=10"}, nodeName=FIRST_NODE),
    ]
    for holder in holders:
        before = read_report(server)
        server.create(PODS, holder)
        server.wait_for(lambda before=before: read_report(server) != before)
        server.note(f"with {holder['metadata']['name']}", read_report(server))
    for name, requests in (("channels-pin", "gpio-2"), ("pins-channel", "adc1-channel-3"), ("absent", "gpio-20")):
        server.note(name, describe_outcome(run_pod(server, user(name, requests, nodeName=FIRST_NODE))))
    before = read_report(server)
    server.delete(f"{PODS}/channel")
    server.wait_for(lambda: read_report(server) != before)
    server.note("without channel", read_report(server))
