"""The scheduler, on nodes that the scenario registers."""

from collections.abc import Callable
from functools import partial

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.client import pick
from tests.conformance.kube32.objects import (
    ECHO,
    EVENTS,
    NODES,
    PERIPHERALS,
    PODS,
    READY,
    container,
    get_condition,
    get_node,
    inline_pod,
    list_conditions,
    node,
    pod,
)
from tests.conformance.kube32.placement import note_placements, place
from tests.conformance.kube32.scenario import scenario
from tests.conformance.kube32.server import NEVER, WITHOUT_RETRIES, Server

PSRAM = "esp32.io/psram"
GPIO = "esp32.io/gpio"


def sized_pod(memory: str, name: str = "p") -> JsonObject:
    return pod(name, {"memory": memory})


def node_with_readiness(name: str, status: str, *, unschedulable: bool = False) -> JsonObject:
    return node(name, status={"conditions": [READY | {"status": status}]}, unschedulable=unschedulable)


@scenario(WITHOUT_RETRIES)
def node_filters(server: Server) -> None:
    note = partial(note_placements, server)
    note("no nodes", [], pod())
    note("bound in the create request", [node()], pod())
    note("nodeName", [node("a", {"memory": "1Ki"}, unschedulable=True), node("b")], pod(nodeName="a"))
    note("nodeName of no node", [node()], pod(nodeName="missing"))
    note("empty nodeName", [node()], pod(nodeName=""))
    note("cordoned", [node(unschedulable=True)], pod())
    note("no status", [{key: value for key, value in node().items() if key != "status"}], pod())
    note("no conditions", [node(status={"conditions": None})], pod())
    for status in ("False", "Unknown"):
        note(f"Ready is {status}", [node_with_readiness("a", status)], pod())
    pressure = {"type": "MemoryPressure", "status": "True"}
    note("memory pressure", [node(status={"conditions": [pressure, READY]})], pod())
    labeled = [node("a", labels={"x": "1"}), node("b", labels={"x": "1", "y": "2", "role": ""})]
    note("empty selector", labeled, pod(nodeSelector={}))
    note("selector with two labels", labeled, pod(nodeSelector={"x": "1", "y": "2"}))
    note("selector with another value", labeled, pod(nodeSelector={"x": "2"}))
    note("selector with an empty value", labeled, pod(nodeSelector={"role": ""}))


@scenario(WITHOUT_RETRIES)
def memory(server: Server) -> None:
    note = partial(note_placements, server)
    small = [node("a", {"memory": "100Ki"})]
    for amount in ("89Ki", "90Ki", "100Ki", "101Ki"):
        note(f"{amount} of 100Ki", small, sized_pod(amount))
    note("only a limit", small, pod(limits={"memory": "200Ki"}))
    note("a request and a limit", small, pod("p", {"memory": "50Ki"}, {"memory": "200Ki"}))
    note("a limit beside a CPU request", small, pod("p", {"cpu": "1m"}, {"memory": "200Ki"}))
    note("a limit beside empty requests", small, pod("p", {}, {"memory": "200Ki"}))
    note("two containers", small, pod(containers=[container({"memory": "60Ki"}, name=name) for name in "ab"]))
    note("an init container", small, pod(initContainers=[container({"memory": "1Mi"}, name="init")]))
    for size in (15, 16, 64, 76, 77):
        note(f"no request, on {size}Ki", [node("a", {"memory": f"{size}Ki"})], pod())
    note("a request of 0, on 15Ki", [node("a", {"memory": "15Ki"})], sized_pod("0"))
    note("only capacity", [node(status={"allocatable": None})], pod())
    note("empty allocatable", [node(status={"allocatable": {}})], pod())
    note("allocatable without memory", [node(status={"allocatable": {"cpu": "1"}})], pod())
    note("less allocatable than capacity", [node(status={"allocatable": {"memory": "1Ki"}})], pod())
    note("one pod slot", [node("a", {"memory": "4Mi", "pods": "1"})], pod("p"), pod("q"))


@scenario(WITHOUT_RETRIES)
def hardware(server: Server) -> None:
    note = partial(note_placements, server)
    for requested in (PSRAM, "esp.io/psram"):
        for offered in (PSRAM, "esp.io/psram"):
            nodes = [node("a", {"memory": "4Mi", offered: "1Mi"})]
            note(f"{requested} on {offered}", nodes, pod("p", {requested: "1Mi"}), pod("q", {requested: "1"}))
    note("both prefixes", [node("a", {"memory": "4Mi", GPIO: "2"})], pod("p", {"esp.io/gpio": "1", GPIO: "9"}))
    note("only a limit", [node()], pod(limits={GPIO: "1"}))
    note("a limit beside a memory request", [node()], pod("p", {"memory": "16Ki"}, {GPIO: "1"}))
    for name in PERIPHERALS:
        pods = [pod(f"p{count}", {name: count}) for count in "321"]
        note(f"3, 2 and 1 of two {name}", [node("a", {"memory": "4Mi", name: "2"})], *pods)
        note(f"{name} on a node without it", [node()], pod("p", {name: "1"}))
    one_bus = [node("a", {"memory": "4Mi", "esp32.io/i2c": "1", "esp32.io/uart": "1"})]
    for name in ("esp32.io/i2c-bus-0", "esp32.io/uart-1", "esp.io/i2c-bus-1"):
        for count in "015":
            note(f"twice {name}: {count}", one_bus, pod("p", {name: count}), pod("q", {name: count}))
    note("a named and a counted bus", one_bus, pod("p", {"esp32.io/i2c-bus-0": "1", "esp32.io/i2c": "1"}))


@scenario(WITHOUT_RETRIES)
def ignored_constraints(server: Server) -> None:
    note = partial(note_placements, server)
    for name in ("hardware.kube32.io/sd", "esp32.io/gpio-5", "example.com/fpga", "cpu"):
        note(f"twice {name}", [node()], pod("p", {name: "1"}), pod("q", {name: "1"}))
    for effect in ("NoSchedule", "NoExecute"):
        note(f"{effect} taint", [node("a", taints=[{"key": "mine", "effect": effect}]), node("b")], pod())
    terms = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "missing", "operator": "Exists"}]}]}
    note(
        "affinity", [node()], pod(affinity={"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}})
    )
    spread = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}
    note("topology", [node()], pod(topologySpreadConstraints=[spread]))
    note("schedulerName", [node()], pod(schedulerName="other"))
    note("scheduling gate", [node()], pod(schedulingGates=[{"name": "example.com/gate"}]))
    critical = pod("q", {"memory": "70Ki"}, priorityClassName="system-node-critical")
    note("priority class", [node("a", {"memory": "100Ki"})], sized_pod("70Ki"), critical)
    note("priority", [node()], pod(priority=5))
    note("runtime class", [node()], pod(runtimeClassName="wasm"))


@scenario(WITHOUT_RETRIES)
def order_of_filters(server: Server) -> None:
    requests = {"memory": "1Mi", PSRAM: "1", **dict.fromkeys(PERIPHERALS, "1")}
    plenty = list((requests | {"memory": "2Mi"}).items())
    # Each of these nodes fails one filter and all later ones.
    nodes = [node(f"n{count}", dict(plenty[:count]), labels={"x": "1"}) for count in range(len(plenty))]
    nodes += [node_with_readiness("cordoned", "False", unschedulable=True), node_with_readiness("down", "False")]
    nodes.append(node("unlabeled", {}))
    note_placements(server, "first failure of each node", nodes, pod("p", requests, nodeSelector={"x": "1"}))
    twelve = [node(f"n{index}", {"memory": "1Ki"}, unschedulable=index < 2) for index in range(12)]
    note_placements(server, "counts with one and two digits", twelve, pod())


@scenario(WITHOUT_RETRIES)
def scores(server: Server) -> None:
    note = partial(note_placements, server)
    note("a tie", [node(name) for name in ("b", "a9", "a10", "c")], pod())
    equal = [node(name, {"memory": "1Mi"}) for name in "ab"]
    note("equal nodes", equal, *(sized_pod("100Ki", f"p{index}") for index in range(5)))
    note("a tie by rounding", [node("a", {"memory": "10000Ki"}), node("b", {"memory": "20000Ki"})], sized_pod("16Ki"))
    pins = [node("a", {"memory": "2Mi", GPIO: "2"}), node("b", {"memory": "1Mi", GPIO: "20"})]
    note("more memory or more pins", pins, pod("p", {"memory": "200Ki", GPIO: "1"}))
    note("no pins or free pins", [node("a", {"memory": "1Mi"}), node("b", {"memory": "1Mi", GPIO: "9"})], pod())
    mostly_used = node("a", {"memory": "8Mi"}, status={"allocatable": {"memory": "1Mi"}})
    note("share of allocatable or of capacity", [mostly_used, node("b", {"memory": "500Ki"})], pod())


@scenario(WITHOUT_RETRIES)
def quantities(server: Server) -> None:
    """Find how many bytes each spelling counts as. A tie goes to the smallest node that has enough PSRAM."""
    sizes = [0, 1, 2, 1000, 1024, 1100, 1127, 1536, 10**6, 2**20, 10**9, 2**30, 10**12, 2**40]
    nodes = [node(f"{size:014}-bytes", {"memory": "1Mi", PSRAM: str(size)}) for size in sizes]
    server.create(NODES, *nodes)
    valid = ["1Ki", "1Mi", "1Gi", "1Ti", "1k", "1M", "1G", "1T", "1000m", "1", "0", "1.5Ki", "1.1k", "1e3", "+1k"]
    odd = ["500m", "1.1Ki", "1K", "1KB", "1KiB", "1mi", "1Xi", "lots", "0x10", "-1k", "", 1024]
    for quantity in (*valid, *odd):
        server.note(f"request of {quantity!r}", place(server, pod("p", {PSRAM: quantity})))
        server.remove_pod("p")
    for quantity in ("1M", "1MB", 1000000):
        note_placements(server, f"node with {quantity!r}", [node("a", {"memory": quantity})], pod())


@scenario(WITHOUT_RETRIES)
def unreported_pods(server: Server) -> None:
    """Find out whether a second pod fits, after each history of the first."""
    node_path, pod_path = f"{NODES}/a", f"{PODS}/first"
    steps: dict[str, Callable[[], object]] = {
        "ready": partial(server.report, "first", "ready"),
        "restarting": partial(server.report, "first", "restarting"),
        "succeeded": partial(server.report, "first", "succeeded"),
        "failed": partial(server.report, "first", "failed"),
        "only a phase": partial(server.patch, f"{pod_path}/status", {"status": {"phase": "Running"}}),
        "Unknown": partial(server.patch, f"{pod_path}/status", {"status": {"phase": "Unknown"}}),
        "pod label": partial(server.patch, pod_path, {"metadata": {"labels": {"key": "value"}}}),
        "deletion": partial(server.delete, pod_path),
        "node report": partial(server.patch, node_path, {"status": {"conditions": [READY | {"message": "new"}]}}),
        "same node report": partial(server.patch, node_path, {"status": {"conditions": [READY]}}),
        "node label": partial(server.patch, node_path, {"metadata": {"labels": {"key": "value"}}}),
        "node taint": partial(server.patch, node_path, {"spec": {"taints": [{"key": "k", "effect": "NoSchedule"}]}}),
        "Lease": partial(server.renew_lease, "a", NEVER),
    }
    histories = [
        "node report",
        "ready",
        "ready, node report",
        "ready, same node report",
        "ready, node label",
        "ready, node taint",
        "ready, Lease",
        "node report, ready",
        "ready, node report, pod label",
        "ready, node report, deletion",
        "ready, deletion, node report",
        "restarting, node report",
        "only a phase, node report",
        "succeeded",
        "failed",
        "Unknown",
    ]
    for history in histories:
        server.clear()
        server.create(NODES, node("a", {"memory": "200Ki", GPIO: "3"}))
        server.create(PODS, pod("first", {"memory": "120Ki", GPIO: "2"}))
        for step in history.split(", "):
            steps[step]()
        fits = {}
        for resource, requests in {"memory": {"memory": "120Ki"}, "pins": {"memory": "16Ki", GPIO: "2"}}.items():
            fits[resource] = place(server, pod("second", requests)) == "a"
            server.remove_pod("second")
        server.note(history, fits)


@scenario(WITHOUT_RETRIES)
def overhead(server: Server) -> None:
    def note_overhead(label: str, body: JsonObject) -> None:
        server.note(label, server.post(PODS, body)["spec.overhead.memory"])
        server.remove_pod("p")

    modules = ["echo", "i2cscan", "irremote", "rfid", "room-monitor", "webhook", "missing"]
    modules += [f"tessera-{name}" for name in ("api", "db", "hud", "web")]
    modules += [f"driver-{name}" for name in ("bme688", "button", "chip-temp", "miniscale", "rfid", "switch")]
    for image in (*(f"wasm://embedded/{name}" for name in modules), "wasm://sd/app", "nginx"):
        note_overhead(image, pod(containers=[container({"memory": "64Ki"}, image=image)]))
    note_overhead(f"{ECHO} with 128Ki", sized_pod("128Ki"))
    stack = {"annotations": {"kube32.io/wasm-stack": "32Ki"}}
    note_overhead(f"{ECHO} with a stack of 32Ki", pod("p", {"memory": "64Ki"}, metadata=stack))
    for blocks in (1, 100):
        custom_section = bytes([0, 0x80, blocks]) + bytes(blocks * 128)  # Its size is in LEB128.
        note_overhead(f"inline module with {blocks * 128} bytes", inline_pod("p", b"\0asm\1\0\0\0" + custom_section))
    note_placements(server, "64Ki on a board with 80Ki", [node("a", {"memory": "80Ki"})], sized_pod("64Ki"))


@scenario()
def unschedulable_pod(server: Server) -> None:
    server.create(NODES, node("a", labels={"role": "sensor"}), node("b"))
    server.create(PODS, pod("large", {PSRAM: "4Mi"}, nodeSelector={"role": "sensor"}))
    event = server.wait_for(lambda: server.list_items(f"{EVENTS}?fieldSelector=involvedObject.name%3Dlarge"))[0]
    waiting = server.get_pod("large")
    server.note("phase and conditions", [pick(waiting, "status.phase"), *list_conditions(waiting)])
    server.note("message", get_condition(waiting, "PodScheduled")["message"])
    server.note("Event", [event["type"], event["reason"], event["message"]])
    server.create(NODES, node("c", {"memory": "4Mi", PSRAM: "4Mi"}, labels={"role": "sensor"}))
    server.note("node after a retry", server.wait_for(lambda: get_node(server.get_pod("large"))))
    server.settle()
    server.note("conditions after a retry", list_conditions(server.get_pod("large")))
    server.note("Events after a retry", server.list_events("large"))


@scenario()
def missing_node(server: Server) -> None:
    server.create(NODES, node("a"))
    daemon = pod("daemon", metadata={"labels": {"kube32.io/daemonset": "true"}})
    server.create(PODS, pod("running"), pod("finished"), pod("terminating"), daemon)
    for name in ("running", "terminating", "daemon"):
        server.report(name, "ready")
    server.report("finished", "succeeded")
    server.delete(f"{PODS}/terminating")
    server.create(NODES, node("b"))
    server.delete(f"{NODES}/a")
    server.create(PODS, pod("misspelled", nodeName="nowhere"))
    server.wait_for(lambda: get_node(server.get_pod("misspelled")) == "b")
    server.settle()
    for name in ("running", "finished", "terminating", "daemon", "misspelled"):
        found = server.get_pod(name)
        server.note(f"{name} pod", [get_node(found), pick(found, "status.phase")])
