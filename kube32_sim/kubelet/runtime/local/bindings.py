"""Select each container's rule from its pod as that was when it was bound to a node.

Many permissions can change a pod's labels, annotations or images, or add an ephemeral container. None of them may move
a command onto the host.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

import orjson

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import GROUP
from kube32_sim.apis.sim.container_behaviors import matches_container
from kube32_sim.kubelet.runtime.interface import iter_containers
from kube32_sim.kubelet.runtime.local.rules import LocalRule
from kube32_sim.kubelet.runtime.sources import is_ended_by_annotation
from kube32_sim.storage.interface import Store, StoreUnavailableError
from kube32_sim.storage.objects import Event, StoredObject


class RuleBindings:
    """A cluster's rules, and the revision of each pod to which they apply."""

    def __init__(self, clock: Clock, store: Store) -> None:
        self._clock = clock
        self._store = store
        self.rules: list[LocalRule] = []
        # Each pod as it was bound, by UID. The values decode it on demand, because decoded pods take much more memory.
        self._bound: dict[str, Callable[[], JsonObject]] = {
            stored.uid: stored.get_object for stored in store.list(PODS) if _is_bound(stored)
        }

    async def add_rules(self, rules: Sequence[LocalRule]) -> None:
        """Add rules that take precedence over the earlier ones. Among them, the first match applies."""
        for stored in self._store.list(PODS):
            if _select_rules(rules, stored.get_object()):
                await self._sync_with_store(stored.uid)
        self.rules[:0] = rules

    def find_rule(self, pod: JsonObject, container: JsonObject) -> LocalRule | None:
        """Return a container's rule. For a pod that is not yet stored or bound, return the one that it would get."""
        metadata = pod["metadata"]
        read_bound = self._bound.get(metadata.get("uid", ""))
        if read_bound is None and pod["spec"].get("nodeName") and metadata.get("resourceVersion"):
            return None  # The pod has been removed, and its kubelet has not noticed yet.
        bound = pod if read_bound is None else read_bound()
        rule = _select_rules(self.rules, bound).get(container["name"])
        # The rule was selected for the pod as it was when it was bound. Check it against the current container too:
        # after a change of the image, the rule's command may no longer be the right program to run.
        return rule if rule is not None and matches_container(rule.match, bound, container) else None

    def handle_pod_event(self, event: Event) -> None:
        stored = event.stored
        if event.type == "DELETED":
            self._bound.pop(stored.uid, None)
        elif read_bound := self._bound.get(stored.uid):
            if _select_rules(self.rules, stored.get_object()) != _select_rules(self.rules, read_bound()):
                self._clock.spawn(self._try_to_persist(stored.uid), "record of a pod's rules")
        elif _is_bound(stored):
            self._bound[stored.uid] = stored.get_object

    async def _try_to_persist(self, uid: str) -> None:
        # This server keeps the pod's bound revision in memory, so a failure to store it matters only after a restart.
        # The pod's next change causes another attempt.
        with suppress(StoreUnavailableError):
            await self._sync_with_store(uid)

    async def _sync_with_store(self, uid: str) -> None:
        """Store a pod's bound revision, or adopt the one that an earlier server has stored.

        Otherwise, a change to the pod would take effect with the server's next start.
        """
        if read_bound := self._bound.get(uid):
            value = await self._store.get_or_create_private(f"bound-pod/{uid}", lambda: _encode(read_bound()))
            if uid in self._bound:
                self._bound[uid] = partial(orjson.loads, value)


def _is_bound(pod: StoredObject) -> bool:
    return bool(pod.get_field_value("spec.nodeName"))


def _encode(pod: JsonObject) -> bytes:
    """Encode only what a rule can depend on, because the record outlives the pod, whose variables may be secret."""
    metadata = {
        "namespace": pod["metadata"]["namespace"],
        "labels": pod["metadata"].get("labels"),
        "annotations": {key: value for key, value in get_annotations(pod).items() if key.startswith(GROUP)},
    }
    containers = [
        {field: spec[field] for field in ("name", "image", "command", "args") if field in spec}
        for spec, kind in iter_containers(pod)
        if kind != "ephemeral"
    ]
    return orjson.dumps({"metadata": metadata, "spec": {"containers": containers}})


def _select_rules(rules: Sequence[LocalRule], pod: JsonObject) -> dict[str, LocalRule]:
    """Return the first matching rule of each container that has one, by name."""
    return {
        spec["name"]: rule
        for spec, kind in iter_containers(pod)
        if kind != "ephemeral" and not is_ended_by_annotation(pod, kind)
        if (rule := next((rule for rule in rules if matches_container(rule.match, pod, spec)), None))
    }
