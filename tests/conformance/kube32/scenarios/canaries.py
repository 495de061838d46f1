"""FirmwareRollouts that are paused, select their nodes or are blocked, since release 0.2.0."""

import hashlib
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.kube32.objects import NODES, PODS, manifest, node, pod
from tests.conformance.kube32.release_objects import BUDGETS, budget
from tests.conformance.kube32.scenario import SINCE_0_2, scenario
from tests.conformance.kube32.scenarios.strict_mode import ROLLOUTS
from tests.conformance.kube32.server import NEVER, Server

_CONTENT = b"\xe9kube32-version:v2.0.0".ljust(64, b"\0")
IMAGE = _CONTENT + hashlib.sha256(_CONTENT).digest()  # kube32 checks the first byte and this checksum.
DIGEST = hashlib.sha256(IMAGE).hexdigest()
ROLLOUT = f"{ROLLOUTS}/v2"
PASS_SECONDS = 3.5  # kube32 looks at its rollouts every three seconds.
CANARY = {"track": "canary"}


def rollout(**spec: Any) -> JsonObject:
    return manifest("FirmwareRollout", "v2", apiVersion="kube32.io/v1", spec={"sha256": DIGEST, **spec})


def board(name: str, labels: JsonObject | None = None, **annotations: str) -> JsonObject:
    result = node(name, labels=labels)
    firmware = {"sha256": "0" * 64, "state": "Confirmed", **annotations}
    result["metadata"]["annotations"] = {
        f"kube32.io/firmware-{key.replace('_', '-')}": text for key, text in firmware.items()
    }
    return result


def stage_image(server: Server) -> None:
    path = f"/apis/kube32.io/v1/firmware/image?offset=0&size={len(IMAGE)}&sha256={DIGEST}"
    response = server.send("PUT", path, IMAGE, content_type="application/octet-stream")
    assert response.code == 200, response.data


def confirm(server: Server, name: str) -> None:
    server.patch(f"{NODES}/{name}", {"metadata": {"annotations": {"kube32.io/firmware-sha256": DIGEST}}})


def set_ready(server: Server, name: str, status: str) -> None:
    server.patch(f"{NODES}/{name}/status", {"status": {"conditions": [{"type": "Ready", "status": status}]}})


def note_rollout(server: Server, label: str, phase: str, node_name: str | None = None) -> None:
    """Wait for a phase and a node, and note the status and the nodes that have been told to install the image."""
    server.wait_for(
        lambda: [server.get(ROLLOUT)[f"status.{key}"] for key in ("phase", "node")] == [phase, node_name], 10
    )
    server.wait(PASS_SECONDS)
    status = server.get(ROLLOUT)["status"]
    firmware = {each["metadata"]["name"]: each["metadata"]["annotations"] for each in server.list_items(NODES)}
    told = [
        name
        for name, found in firmware.items()
        if found.get("kube32.io/firmware") not in (None, found["kube32.io/firmware-sha256"])
    ]
    fields = {key: status.get(key) for key in ("phase", "node", "updatedNodes", "totalNodes", "observedGeneration")}
    server.note(label, {**fields, "targets": sorted(status.get("targets", ())), "told": told})


@scenario(firmwares=SINCE_0_2)
def refused_specs(server: Server) -> None:
    specs = {
        "empty selector": {"nodeSelector": {}},
        "null selector": {"nodeSelector": None},
        "null label": {"nodeSelector": {"track": None}},
        "null pause": {"paused": None},
        "unknown field": {"selector": CANARY},
    }
    for label, spec in specs.items():
        server.note(label, server.post(ROLLOUTS, rollout(**spec)).code)
    server.create(NODES, board("a", CANARY))
    stage_image(server)
    server.create(ROLLOUTS, rollout(paused=True, nodeSelector=CANARY))
    changes = {
        "other image": {"sha256": "1" * 64},
        "other selector": {"nodeSelector": {"track": "all"}},
        "no selector": {"nodeSelector": None},
        "misspelled resumption": {"pause": False},
        "other timeout": {"nodeTimeoutSeconds": 60},
    }
    for label, spec in changes.items():
        server.note(label, server.patch(ROLLOUT, {"spec": spec}).code)


@scenario(firmwares=SINCE_0_2)
def paused_canary(server: Server) -> None:
    server.create(NODES, board("a"), board("b", CANARY), board("c", CANARY))
    stage_image(server)
    server.create(ROLLOUTS, rollout(paused=True, nodeSelector=CANARY))
    note_rollout(server, "paused at first", "Paused")
    server.create(NODES, board("a2", CANARY))
    server.patch(ROLLOUT, {"spec": {"paused": False}})
    note_rollout(server, "resumed after another node came", "Progressing", "b")
    server.patch(ROLLOUT, {"spec": {"paused": True}})
    note_rollout(server, "paused during an update", "Progressing", "b")
    confirm(server, "b")
    note_rollout(server, "after that update", "Paused")
    confirm(server, "c")
    note_rollout(server, "with no node left", "Paused")
    server.patch(ROLLOUT, {"spec": {"paused": None}})
    note_rollout(server, "resumed again", "Complete")


@scenario(firmwares=SINCE_0_2)
def lost_targets(server: Server) -> None:
    server.create(NODES, board("a", CANARY), board("b", CANARY))
    stage_image(server)
    server.create(ROLLOUTS, rollout(nodeSelector={"track": "none"}))
    note_rollout(server, "no match", "Failed")
    server.delete(ROLLOUT)
    server.create(ROLLOUTS, rollout(nodeSelector=CANARY))
    note_rollout(server, "started", "Progressing", "a")
    server.patch(f"{NODES}/b", {"metadata": {"labels": {"track": None}}})
    note_rollout(server, "relabeled", "Failed", "b")
    server.delete(ROLLOUT)
    server.create(ROLLOUTS, rollout(paused=True))
    note_rollout(server, "all nodes", "Paused")
    server.delete(f"{NODES}/b")
    note_rollout(server, "deleted", "Failed", "b")


@scenario(firmwares=SINCE_0_2)
def blocked(server: Server) -> None:
    server.renew_lease("a", NEVER)  # Otherwise kube32 would taint the node while it is not Ready.
    server.create(NODES, board("a"), board("b"))
    stage_image(server)
    server.create(PODS, pod("web", metadata={"labels": {"app": "web"}}, nodeName="b"))
    server.report("web", "ready")
    server.create(BUDGETS, budget("web", minAvailable=1))
    set_ready(server, "a", "False")
    server.create(ROLLOUTS, rollout())
    note_rollout(server, "next node is not Ready", "Blocked", "a")
    set_ready(server, "a", "True")
    note_rollout(server, "it is back", "Progressing", "a")
    confirm(server, "a")
    note_rollout(server, "budget would break", "Blocked", "b")
    server.create(PODS, pod("web2", metadata={"labels": {"app": "web"}}, nodeName="a"))
    server.report("web2", "ready")
    note_rollout(server, "budget has room", "Progressing", "b")


@scenario(firmwares=SINCE_0_2)
def unsuitable_images(server: Server) -> None:
    server.create(NODES, board("a"), board("b", slot_bytes=str(len(IMAGE) - 1)))
    server.create(ROLLOUTS, rollout(paused=True))
    note_rollout(server, "not staged", "Failed")
    server.delete(ROLLOUT)
    stage_image(server)
    server.create(ROLLOUTS, rollout())
    note_rollout(server, "small slot", "Failed", "b")
    server.delete(ROLLOUT)
    server.delete(f"{NODES}/b")
    server.create(ROLLOUTS, rollout(nodeTimeoutSeconds=1))
    note_rollout(server, "timeout", "Failed", "a")
