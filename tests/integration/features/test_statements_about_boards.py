"""Each refusal, warning and hint that says something about kube32 must be classified by the firmwares that it fits.

To add such a text, list a part of it below. To add a firmware, check each text against it.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import kube32_sim
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.strict.fields import get_fields
from kube32_sim.options import FIRMWARES
from tests.support import objects
from tests.support.fields import flatten
from tests.support.kube32_api import WORKER, wasm_pod
from tests.support.wire import connected

EVERY_FIRMWARE = ("baseline", "0.1", "0.2")
EARLY = ("baseline", "0.1")
LATE = ("0.2",)

PACKAGE = Path(kube32_sim.__file__).parent
FOLDERS = ("features/strict", "features/hints", "features/boards", "apiserver/admission")
MODULES_OF_LATE_TEXTS = ("refusals.py", "refused_bodies.py", "refused_pods.py")
MENTIONS_KUBE32 = re.compile(r"(?<![\w./-])(kube32(?![\w./-])|boards?\b)")

TRUE_OF_EVERY_FIRMWARE = (
    # Fields
    "never starts this pod",
    "does not grant hardware that is only in the limits",
    "serves an Ingress only over plain HTTP",
    "enforces only egress rules",
    "starts a module without arguments",
    "runs no hooks",
    "restarts a container only by its pod's policy",
    "does not stop a pod at its deadline",
    "resolves a name only as a Service",
    "a board ignores this field",
    "no pod on a board can read these values",
    "does not serve a Service there",
    "does not follow this alias",
    "sends every call to the first ready pod",
    "has no load balancers",
    "gives no pod a token",
    "does not serve the subresource that adds them",
    "kube32 allocates none",
    "still accepts changes to this object",
    "does not convert it to data",
    "spec.replicas: kube32 sets no default",
    "spec.ports[0].name: kube32 sets no default",
    "gives a LoadBalancer Service no external address",
    # Texts that a firmware's tables complete
    "real kube32 ignores {}",
    "kube32 does not serve {}",
    "kube32 does not support {} on {}",
    "accepts {} only in JSON",
    "real boards would reject this request",
    # Requests and limits
    "understands only {}=true",
    "uploads new lines shortly after",
    "kube32 has no garbage collector",
    "kube32 ignores --cascade=orphan",
    "which the fault stopped only cuts off",
    "does not serve /watch/ paths",
    "kube32 requires the request body",
    "kube32 requires metadata.name",
    "kube32 requires spec.containers",
    "kube32 limits the request line",
    "kube32 limits a request body",
    "kube32 limits an object",
    "kube32 serves at most {} watches",
    "kube32 queues at most {} events",
    # Boards and modules
    "names no stored module",
    "neither placed nor moved by a board's speed",
    "boards store no blobs",
    "does not taint a node under pressure",
    "is more than any board has",
    "a larger board",
    "a board fails this pod with {}",
    "boards ignore the unknown resource",
    "the module has no entry point",
    "kube32 does not count {}",
    "only a pod's first container",
    "use up the board's memory with pods",
)
CHECKED_ELSEWHERE = {
    "kube32 before 0.2": EARLY,
    "node {} runs kube32 {}": EVERY_FIRMWARE,
    "shows that this board runs kube32": ("baseline",),
    "still reports the same allocatable memory": ("baseline",),
    "which kube32 0.1.0 does not provide": EARLY,
    "so all nodes are updated without a pause": EARLY,
    "so on a board every probe fails": LATE,
    "would reject this object from Helm 3": LATE,
}
FIELD_TEXTS = {
    "gives a pod no host name": EARLY,
    "ignores volume mounts": EARLY,
    "always lets a module write to its claim": EARLY,
    "skips every volume but a claim": EARLY,
    "runs no probes": EARLY,
}
RESPONSE_TEXTS = {
    "NoExecute taint evicts no pods": EARLY,
    "reads it as 0": EARLY,
    "ignores dryRun in an Eviction": EARLY,
    "stores the body of a PUT as it is": EARLY,
    "replaces the whole Node": EARLY,
    "spec.updateStrategy.type: kube32 before 0.2 sets no default": EARLY,
    "accepts a second create and a stale update": EARLY,
    "acts only on the oldest FirmwareRollout": EARLY,
    "keeps no rollout history": EARLY,
    "has no StatefulSet controller": EARLY,
    "Helm would wait forever": EARLY,
    "ignores spec.taints": EARLY,
    "ignores spec.affinity": EARLY,
    "keep one claim in spec.volumes": EARLY,
    "does not serve statefulsets": EARLY,
    "PersistentVolumeClaims but does not bind them": EARLY,
    "the scheduler prefers no node": EARLY,
    "does not support server-side apply": EVERY_FIRMWARE,
    "does not support server-side apply of nodes": EVERY_FIRMWARE,
    "lets only a Deployment write its ReplicaSets": LATE,
    "runs one FirmwareRollout at a time": LATE,
    "allows no labels, annotations or spec": LATE,
    "ignores the labels and annotations in a write": LATE,
    "gives a pod only one claim": LATE,
    "only in whole millicores": LATE,
    "maxUnavailable: kube32 sets no default": LATE,
    "gives a Service no cluster IP": LATE,
}


def iter_texts(path: Path) -> Iterator[str]:
    """Yield a module's strings other than docstrings, with `{}` for each field of an f-string."""
    nodes = list(ast.walk(ast.parse(path.read_bytes())))
    skipped = {node.value for node in nodes if isinstance(node, ast.Expr)}
    skipped.update(part for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values)
    for node in nodes:
        if isinstance(node, ast.JoinedStr):
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else "{}" for part in node.values)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in skipped:
            yield node.value


def select(texts: dict[str, tuple[str, ...]], firmware: str) -> set[str]:
    return {text for text, firmwares in texts.items() if firmware in firmwares}


def test_texts_have_been_checked_against_every_firmware():
    assert tuple(FIRMWARES) == EVERY_FIRMWARE


def test_every_text_about_kube32_is_classified():
    paths = [path for folder in FOLDERS for path in (PACKAGE / folder).rglob("*.py")]
    texts = [text for path in paths if path.name not in MODULES_OF_LATE_TEXTS for text in iter_texts(path)]
    statements = [text for text in texts if " " in text and MENTIONS_KUBE32.search(text)]
    classified = (*TRUE_OF_EVERY_FIRMWARE, *CHECKED_ELSEWHERE, *FIELD_TEXTS, *RESPONSE_TEXTS)
    assert [text for text in statements if not any(part in text for part in classified)] == []
    assert [part for part in TRUE_OF_EVERY_FIRMWARE if not any(part in text for text in statements)] == []


@pytest.mark.parametrize("firmware", EVERY_FIRMWARE)
def test_table_of_fields_has_the_texts_of_its_firmware(firmware):
    effects = [field.effect for table in get_fields(FIRMWARES[firmware]).values() for field in flatten(table).values()]
    assert {text for text in FIELD_TEXTS if any(text in effect for effect in effects)} == select(FIELD_TEXTS, firmware)


def list_provocations():
    """Return requests that together get each of `RESPONSE_TEXTS`, as methods, paths, bodies and headers."""
    core = "/api/v1/namespaces/default"
    apps = "/apis/apps/v1/namespaces/default"
    node = f"/api/v1/nodes/{WORKER}"
    rollouts = "/apis/kube32.io/v1/firmwarerollouts"
    merge = {"Content_Type": "application/merge-patch+json"}
    apply = {"Content_Type": "application/apply-patch+yaml"}
    claims = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in "ab"]
    peers = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "zone"}]}}
    workload = objects.workload("w", template=wasm_pod(labels={"app": "w"}))
    owner = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d", "uid": "1", "controller": True}
    storage = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Ki"}}}
    helm_wait = {"User_Agent": "Helm/3", "Accept": "application/json, */*"}
    labeled = {"metadata": {"labels": {"a": "b"}}}
    return [
        ("POST", f"{core}/pods", wasm_pod("p", requests={"esp32.io/gpio": 1}, spec={"affinity": peers}), {}),
        ("POST", f"{core}/pods", wasm_pod("claims", spec={"volumes": claims}), {}),
        ("POST", f"{core}/pods", wasm_pod("choosy", annotations={"kube32.io/prefer-nodes": WORKER}), {}),
        ("POST", f"{core}/pods", wasm_pod("tiny", requests={"cpu": "1500u"}), {}),
        ("POST", f"{core}/persistentvolumeclaims", {"metadata": {"name": "a"}, "spec": storage}, {}),
        ("PATCH", f"{core}/pods/p/status", labeled, merge),
        ("POST", f"{core}/pods/p/eviction", {"metadata": {"name": "p"}, "deleteOptions": {"dryRun": ["All"]}}, {}),
        ("POST", f"{core}/configmaps", {"metadata": {"name": "c"}}, {}),
        ("PUT", f"{core}/configmaps/c", {"metadata": {"name": "c"}}, {}),
        ("PATCH", node, {"spec": {"taints": [{"key": "a", "effect": "NoExecute"}]}}, merge),
        ("PUT", f"{node}/status", {"metadata": {"name": WORKER, "labels": {"a": "b"}}, "status": {}}, {}),
        ("PATCH", f"{node}?fieldManager=a", objects.manifest("Node", WORKER), apply),
        ("POST", "/apis/coordination.k8s.io/v1/namespaces/default/leases", {"metadata": {"name": "lock"}}, {}),
        ("POST", rollouts, {"metadata": {"name": "a"}, "spec": {"sha256": "0" * 64}}, {}),
        ("POST", rollouts, {"metadata": {"name": "b"}, "spec": {"sha256": "0" * 64}}, {}),
        ("POST", f"{apps}/daemonsets", workload, {"User_Agent": "Helm/3"}),
        ("POST", f"{apps}/statefulsets", workload, {}),
        ("POST", f"{apps}/replicasets", workload | {"metadata": {"name": "w", "ownerReferences": [owner]}}, {}),
        ("GET", f"{apps}/replicasets", None, {"Kubectl_Command": "kubectl rollout history"}),
        ("GET", f"{apps}/statefulsets", None, {"Kubectl_Command": "kubectl rollout status"}),
        ("GET", f"{apps}/replicasets?labelSelector=a", None, helm_wait),
        ("POST", f"{core}/services", {"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}}, {}),
        ("GET", f"{core}/services/s", None, helm_wait),
    ]


@pytest.mark.parametrize("firmware", EVERY_FIRMWARE)
async def test_responses_have_the_texts_of_their_firmware(firmware):
    said = []
    for strict in (False, True):
        # The first FirmwareRollout has no image, so its controller would end it before the second is created.
        engine = Engine(clock="virtual", firmware=firmware, strict=strict, controllers="*,-firmware-rollout")
        async with engine as cluster, connected(cluster.port) as api:
            for method, path, body, headers in list_provocations():
                response = await api(method, path, body, **headers)
                said += response.headers.get("warning", [])
                said += [response.json()["message"]] if response.status >= 400 else []
    assert {text for text in RESPONSE_TEXTS if text in "\n".join(said)} == select(RESPONSE_TEXTS, firmware)
    # kube32 0.2 refuses a second claim too, in other words.
    only_early = select(RESPONSE_TEXTS, "0.1") - select(RESPONSE_TEXTS, "0.2") - {"keep one claim in spec.volumes"}
    about_early = [message for message in said if any(text in message for text in only_early)]
    assert [message for message in about_early if message.count("use --firmware 0.2") != 1] == []
    assert [message for message in said if "--firmware" in message and firmware == "0.2"] == []
