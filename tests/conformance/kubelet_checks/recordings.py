"""Read and write what kube32's own kubelet sent during checks of `check-kubelet`.

`python -m tools.record_kubelet_checks` makes one file for each firmware. A recording holds only for the pods that the
kubelet was given, so it lists them too.
"""

import json
import lzma
from functools import cache
from pathlib import Path

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import WASM_SHA256
from kube32_sim.cluster.engine import Engine

RECORDINGS = Path(__file__).with_name("recorded")

WITHOUT_PSRAM = ("--psram", "0")
CASES = {
    "pod": ("pod", ()),
    "pods": ("pods", ()),
    "pods-without-psram": ("pods", WITHOUT_PSRAM),
    "memory-of-the-host": ("memory", ()),
    "memory-without-psram": ("memory", WITHOUT_PSRAM),
    "job": ("job", ()),
    "reboot": ("reboot", WITHOUT_PSRAM),
    "firmware": ("firmware", ()),
}
"""The check of each recording, and the worker's options."""


def follow_new_pods(cluster: Engine) -> list[JsonObject]:
    """Return a list that gets each new pod's identity, and the `workload` on which a real kubelet's answer depends."""
    pods: list[JsonObject] = []

    def note(event):
        if event.type == "ADDED":
            pod = event.stored.get_object()
            (container,) = pod["spec"]["containers"]
            workload = {
                "image": container["image"],
                "module": get_annotations(pod).get(WASM_SHA256),
                "resources": container.get("resources", {}),
                "restartPolicy": pod["spec"]["restartPolicy"],
            }
            pods.append({"name": event.stored.name, "uid": event.stored.uid, "workload": workload})

    cluster.store.subscribe(note, [PODS])
    return pods


@cache
def load_recordings(firmware):
    """Return a firmware's recordings by case. Each has its `pods`, and the `runs` of the kubelet's process."""
    return json.loads(lzma.decompress((RECORDINGS / f"{firmware}.json.xz").read_bytes()))


def save_recordings(firmware: str, recordings: JsonObject) -> None:
    RECORDINGS.mkdir(exist_ok=True)
    (RECORDINGS / f"{firmware}.json.xz").write_bytes(lzma.compress(json.dumps(recordings, indent=1).encode()))
