"""Claims, which kube32 0.2 binds to the board of their first pod."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import NAMESPACES, NODES, PODS, container, get_node, manifest, node, pod
from tests.conformance.kube32.placement import describe_placement
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.server import Server

CLAIMS = f"{NAMESPACES}/default/persistentvolumeclaims"


def board(name: str, medium: str | None, memory: str = "4Mi") -> JsonObject:
    result = node(name, {"memory": memory})
    if medium is not None:
        storage = {"medium": medium, "capacity": "1048576", "free": "1048576"}
        result["metadata"]["annotations"] = {f"kube32.io/storage-{key}": value for key, value in storage.items()}
    return result


def claim(name: str, mode: str = "ReadWriteOnce", **spec: Any) -> JsonObject:
    spec = {"accessModes": [mode], "resources": {"requests": {"storage": "4Ki"}}, **spec}
    return manifest("PersistentVolumeClaim", name, spec=spec)


def writer(name: str, claim_name: str, requests: JsonObject | None = None) -> JsonObject:
    main = container(requests, requests, volumeMounts=[{"name": "data", "mountPath": "/data"}])
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": claim_name}}
    return pod(name, containers=[main], volumes=[volume])


def wait_for_placement(server: Server, body: JsonObject) -> str | None:
    server.create(PODS, body)
    return server.wait_for(lambda: describe_placement(server.get_pod(body["metadata"]["name"])))


@scenario(firmwares=SINCE_0_2)
def binding(server: Server) -> None:
    server.create(NODES, board("a", "flash"), board("b", "flash"))
    server.create(CLAIMS, claim("data"))
    server.note("phase without a pod", server.get(f"{CLAIMS}/data")["status.phase"])
    response = server.post(PODS, writer("first", "data"))
    server.note("placement in the response", describe_placement(response.body))
    server.note("first pod", server.wait_for(lambda: get_node(server.get_pod("first"))))
    bound = server.get(f"{CLAIMS}/data")
    server.note("status", bound["status"])
    server.note("annotations", bound["metadata.annotations"])
    server.note("volume is named by the UID", bound["spec.volumeName"] == f"pvc-{bound['metadata.uid']}")
    annotations = server.get_pod("first")["metadata"]["annotations"]
    server.note("pod has the claim's UID", annotations.pop("kube32.io/volume-uid") == bound["metadata.uid"])
    server.note("other annotations of the pod", annotations)
    server.note("second pod", wait_for_placement(server, writer("second", "data")))
    server.patch(f"{NODES}/a", {"spec": {"unschedulable": True}})
    server.note("pod after a cordon", wait_for_placement(server, writer("third", "data")))


@scenario(firmwares=SINCE_0_2)
def unusable_claims(server: Server) -> None:
    server.create(NODES, board("a", "flash"))
    server.note("missing claim", wait_for_placement(server, writer("early", "late")))
    server.create(CLAIMS, claim("late"), claim("single", "ReadWriteOncePod"))
    server.note("once it exists", server.wait_for(lambda: get_node(server.get_pod("early"))))
    server.delete(f"{CLAIMS}/late")
    server.note("claim that is being deleted", wait_for_placement(server, writer("last", "late")))
    server.note("first pod of an exclusive claim", wait_for_placement(server, writer("holder", "single")))
    server.note("its second pod", wait_for_placement(server, writer("next", "single")))
    server.report("holder", "succeeded")
    server.note("once the first has ended", server.wait_for(lambda: get_node(server.get_pod("next"))))


@scenario(firmwares=SINCE_0_2)
def kinds_of_storage(server: Server) -> None:
    wants_card = {"hardware.kube32.io/sd": "1"}
    server.create(NODES, board("a", "flash"))
    server.create(CLAIMS, claim("any"), claim("card", storageClassName="kube32-sd"))
    server.note("class kube32-sd without a card", wait_for_placement(server, writer("p0", "card")))
    direct = pod("p1", volumes=[{"name": "data", "kube32.io/sd": {"claim": "logs"}}])
    server.note("kube32.io/sd volume without a card", wait_for_placement(server, direct))
    server.note("default class", wait_for_placement(server, writer("p2", "any")))
    server.note("request for a card beside it", wait_for_placement(server, writer("p3", "any", wants_card)))
    server.create(NODES, board("b", "sd", "1Mi"))
    server.note("class kube32-sd with a card", server.wait_for(lambda: get_node(server.get_pod("p0"))))
    server.note("its medium", server.get(f"{CLAIMS}/card")["metadata.annotations"]["kube32.io/volume-medium"])


@scenario(firmwares=SINCE_0_2)
def node_without_storage(server: Server) -> None:
    server.create(NODES, board("a", None))
    server.create(CLAIMS, claim("any"), claim("card", storageClassName="kube32-sd"))
    server.note("default class", wait_for_placement(server, writer("p0", "any")))
    server.note("class kube32-sd", wait_for_placement(server, writer("p1", "card")))
