"""Serve the Metrics API from the samples that boards upload and from the usage of simulated nodes."""

from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from kube32_sim.apimachinery import gotime
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.caches import BoundedDict
from kube32_sim.apiserver.registry.uploads import UploadReader
from kube32_sim.storage.interface import Store

SAMPLE_TTL = 30.0  # seconds
MAX_SAMPLES = {NODES: 10_000, PODS: 32}
MAX_CONTAINERS = 100  # per pod sample; limits the memory that a sample retains
_SIMULATED_WINDOW = "5.000s"
_MAX_WINDOW_MS = (2**63 - 1) // 10**6  # the longest duration that Go clients can parse
_UPLOAD_FIELDS = {"cpu_nanocores": "cpu", "memory_bytes": "memory", "psram_bytes": "esp32.io/psram"}

Usage = Mapping[str, int]  # nanocores or bytes by resource name
UsageSource = Callable[[Store, GroupResource, JsonObject], Mapping[str, Usage]]
"""Function that returns simulated usage, keyed by container name for a pod and by node name for a node.

The mapping is empty if the object has no simulated usage.
"""


class _Sample(NamedTuple):
    """An uploaded measurement of a node or pod.

    Attributes:
        uid: The UID that the object had at upload time, or "" if it did not exist.
        usage: The amounts by container name, or by the node's name.
        attempt: The `uid` and `restartCount` with which the kubelet has said what it measured. Either can be None.
    """

    uid: str
    expires: float
    period: JsonObject
    usage: Mapping[str, Usage]
    attempt: tuple[object, object]


class ResourceMetrics:
    """The source of NodeMetrics and PodMetrics. An uploaded sample takes precedence over simulated usage.

    With `includes_uids`, each has the UID of its node or pod, as on kube32 0.2.0.
    """

    def __init__(self, store: Store, clock: Clock, simulate: UsageSource, *, includes_uids: bool = False) -> None:
        self._includes_uids = includes_uids
        self._store = store
        self._clock = clock
        self._simulate = simulate
        self._samples: dict[GroupResource, dict[str, _Sample]] = {
            resource: BoundedDict(limit) for resource, limit in MAX_SAMPLES.items()
        }

    def upload(self, node: str, data: bytes) -> None:
        """Store the samples of a node and its pods. If any field is malformed, raise a 400 and store nothing."""
        reader = UploadReader.parse(data, "metrics upload")
        if reader.read_name("node") != node:
            raise reader.build_field_error("node", f"must match the name in the URL ({node})")
        try:
            timestamp = gotime.canonicalize(reader.read_string("timestamp", "") or self._clock.now_rfc3339())
        except gotime.TimeParseError:
            raise reader.build_field_error("timestamp", "must be an RFC 3339 time in the years 1 to 9999") from None
        period = {
            "timestamp": timestamp,
            "window": f"{reader.read_integer('window_ms', 0, _MAX_WINDOW_MS) / 1000:.3f}s",
        }
        samples = [(NODES, node, {node: _read_usage(reader.read_object("usage"))}, reader)]
        for pod in reader.read_objects("pods"):
            name = pod.read_name("name")
            items = pod.read_objects("containers", MAX_CONTAINERS)
            containers = {item.read_name("name", name): _read_usage(item) for item in items}
            samples.append((PODS, f"{pod.read_name('namespace', 'default')}/{name}", containers, pod))
        for resource, key, usage, entry in samples:
            stored = self._store.get(resource, key)
            if stored is None or stored.get_object()["spec"].get("nodeName", node) == node:  # not another node's pod
                self._samples[resource][key] = _Sample(
                    uid=stored.uid if stored else "",
                    expires=self._clock.monotonic() + SAMPLE_TTL,
                    period=period,
                    usage=usage,
                    attempt=(entry.fields.get("uid"), entry.fields.get("restartCount")),
                )

    def read_uploaded_usage(self, pod: JsonObject) -> Mapping[str, Usage]:
        """Return the uploaded usage of a pod's containers for an autoscaler, or nothing if there is no valid sample.

        As on kube32 0.2.0, a sample must name the pod's current attempt, so that an earlier one cannot cause scaling.
        """
        sample = self._samples[PODS].get(get_namespaced_name(pod))
        if sample is None or sample.expires < self._clock.monotonic():
            return {}
        statuses = get_nested(pod, "status.containerStatuses") or [{}]
        return sample.usage if sample.attempt == (pod["metadata"]["uid"], statuses[0].get("restartCount", 0)) else {}

    def list(self, resource: GroupResource, namespace: str, name: str) -> Iterator[JsonObject | None]:
        """Yield the metrics of nodes or pods in key order, and None for each one that has no metrics.

        Objects with uploaded samples are included regardless of `namespace` and `name`, so the caller must still filter
        the result.
        """
        samples = self._samples[resource]
        now = self._clock.now_rfc3339()
        existing = (stored.key for stored in self._store.list(resource, namespace) if name in ("", stored.name))
        for key in sorted({*samples, *existing}):
            stored = self._store.get(resource, key)
            sample = samples.get(key)
            if sample and sample.expires >= self._clock.monotonic() and sample.uid in ("", stored and stored.uid):
                fields = sample.period | _build_usage_fields(resource, sample.usage)
            elif stored and (usage := self._simulate(self._store, resource, stored.get_object())):
                fields = {"timestamp": now, "window": _SIMULATED_WINDOW, **_build_usage_fields(resource, usage)}
            else:
                yield None
                continue
            metadata: JsonObject = dict(zip(("name", "namespace"), reversed(key.split("/")), strict=False))
            if stored and self._includes_uids:
                metadata["uid"] = stored.uid
            if stored and stored.labels:
                metadata["labels"] = dict(stored.labels)
            yield {"metadata": {**metadata, "creationTimestamp": now}, **fields}


def _read_usage(reader: UploadReader) -> Usage:
    return {name: reader.read_integer(field) for field, name in _UPLOAD_FIELDS.items() if field in reader.fields}


def _build_usage_fields(resource: GroupResource, usage: Mapping[str, Usage]) -> JsonObject:
    parts = [
        {"name": name, "usage": {key: _format_amount(key, amount) for key, amount in amounts.items()}}
        for name, amounts in usage.items()
    ]
    return {"containers": parts} if resource == PODS else {"usage": parts[0]["usage"]}


def _format_amount(resource: str, amount: int) -> str:
    if resource == "cpu":
        return f"{amount}n"
    return f"{amount // 1024}Ki" if amount and not amount % 1024 else str(amount)
