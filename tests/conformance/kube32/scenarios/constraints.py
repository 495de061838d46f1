"""The filters and scores that kube32 0.2 added, in cases that random clusters rarely reach."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import (
    DEPLOYMENTS,
    ECHO,
    NODES,
    SERVICES,
    container,
    get_node,
    node,
    pod,
    service,
    workload,
)
from tests.conformance.kube32.placement import note_placements
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.scenarios.random_constraints import DIGESTS, MODULE_BYTES, REQUIRED
from tests.conformance.kube32.server import WITHOUT_RETRIES, Server
from tests.conformance.kube32.workloads import Workload

BOARD = {"memory": "4Mi", "cpu": "2", "esp32.io/gpio": "8", "esp32.io/i2c": "2", "esp32.io/uart": "2"}
TAINT = {"key": "lab", "value": "wet", "effect": "NoSchedule"}
WEB = {"matchLabels": {"app": "web"}}


def list_modules(name: str) -> JsonObject:
    return {"images": [{"names": [f"embedded/{name}@sha256:{DIGESTS[0]}"], "sizeBytes": MODULE_BYTES}]}


def annotate(obj: JsonObject, name: str, value: str) -> JsonObject:
    return obj | {"metadata": obj["metadata"] | {"annotations": {f"kube32.io/{name}": value}}}


def web_pod(name: str, **spec: Any) -> JsonObject:
    return pod(name, metadata={"labels": {"app": "web"}}, **spec)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def order_of_filters(server: Server) -> None:
    chosen = {"use": "yes"}
    down = {"conditions": [{"type": "Ready", "status": "False"}]}
    nodes = [
        annotate(node("updating", {}, unschedulable=True), "firmware", DIGESTS[1]),
        node("cordoned", {}, status=down, unschedulable=True),
        node("down", {}, status=down),
        node("other", {}, taints=[TAINT]),
        node("tainted", {}, labels=chosen, taints=[TAINT, {"key": "fire", "effect": "NoExecute"}]),
        node("empty", {}, labels=chosen, status=list_modules("rfid")),
        node("small", {"memory": "1Ki"}, labels=chosen),
        node("slow", {"memory": "1Mi"}, labels=chosen),
        node("plain", {"memory": "1Mi", "cpu": "1"}, labels=chosen),
    ]
    wanted = pod("p", {"cpu": "1", "esp32.io/psram": "1"}, nodeSelector=chosen)
    note_placements(server, "first failure of each node", nodes, wanted)

    room = [node("a", BOARD, labels={"room": "1"})]
    absent_peer = {"topologyKey": "room", "labelSelector": {"matchLabels": {"app": "db"}}}
    same_host = {"topologyKey": "kubernetes.io/hostname", "labelSelector": WEB}
    both = {"podAffinity": {REQUIRED: [absent_peer]}, "podAntiAffinity": {REQUIRED: [same_host]}}
    note_placements(server, "pod affinity by topology key", room, web_pod("p"), web_pod("q", affinity=both))


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def cpu(server: Server) -> None:
    board = [node("a", BOARD)]
    note_placements(server, "750m each", board, *(pod(name, {"cpu": "750m"}) for name in "pqr"))
    note_placements(server, "limit beside a memory request", board, pod("p", {"memory": "1Ki"}, {"cpu": "3"}))
    note_placements(server, "node without CPU", [node("a")], pod("p", {"cpu": "1m"}), pod("q"))


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def named_hardware(server: Server) -> None:
    board = [node("a", BOARD)]
    pin = pod("holder", {"esp32.io/gpio-4": "1"})
    serial = [
        annotate(pod(name, {"esp32.io/uart-1": "1"}), "uart-1", pins)
        for name, pins in (("p", "tx=4,rx=5"), ("q", "tx=6,rx=7"))
    ]
    note_placements(server, "pins of a bus", board, pin, *serial, pod("r", {"esp32.io/gpio-7": "1"}))
    devices = [
        annotate(pod(name), "i2c-device", f"bus=0,addr={address}")
        for name, address in (("p", "0x76"), ("q", "0x77"), ("r", "0x76"), ("s", "0x76,mux=0x70:2"))
    ]
    whole_bus = pod("bus", {"esp32.io/i2c-bus-0": "1"})
    note_placements(server, "devices before their bus", board, *devices, whole_bus)
    note_placements(server, "bus before a device", board, whole_bus, devices[0])


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def ranks(server: Server) -> None:
    disliked = [{"key": "old", "effect": "PreferNoSchedule"}]
    nodes = [
        node("best", BOARD),
        node("listing", BOARD, status=list_modules("echo"), taints=disliked),
        node("preferred", BOARD, labels={"room": "1"}, taints=disliked),
    ]
    on_card = pod("p", containers=[container(image="wasm://sd/echo")])
    ranked = annotate(pod("r"), "prefer-nodes", "gone,, room = 1,best")
    other_build = pod("s", containers=[container(image=f"{ECHO}@sha256:{DIGESTS[1]}")])
    note_placements(server, "score, module and preference", nodes, on_card, pod("q"), ranked, other_build)


@scenario(WITHOUT_RETRIES, firmwares=SINCE_0_2)
def anti_affinity_of_another_pod(server: Server) -> None:
    same_host = {"topologyKey": "kubernetes.io/hostname", "labelSelector": WEB}
    loner = pod("loner", affinity={"podAntiAffinity": {REQUIRED: [same_host]}})
    note_placements(server, "placements", [node()], loner, web_pod("p"), pod("q"))


@scenario(firmwares=SINCE_0_2)
def no_default_spreading(server: Server) -> None:
    server.create(NODES, node("large", {"memory": "4Mi"}), node("small", {"memory": "256Ki"}))
    server.create(SERVICES, service("web", {"app": "web"}))
    web = Workload(server, DEPLOYMENTS, workload("Deployment", "web", replicas=4))
    server.note("nodes", [get_node(each) for each in web.list_pods()])
