"""Strategies of kinds with a spec, and small variations that many kinds share.

`SpecStrategy` is what most built-in kinds do beyond the generic strategy; the area modules derive from it.
"""

from __future__ import annotations

from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject


def reset_non_status_fields(obj: JsonObject, old: JsonObject, *locked: str) -> None:
    """What a write to the status subresource leaves of `obj`: its status and metadata, the rest is the old object's.

    locked: keys of metadata that stay the old object's too.
    """
    for key in obj.keys() - old.keys() - {"status", "apiVersion", "kind"}:
        del obj[key]
    for key in old.keys() - {"metadata", "status", "apiVersion", "kind"}:
        obj[key] = old[key]
    obj.setdefault("status", {})
    metadata, before = obj["metadata"], old["metadata"]
    for key in ("generation", *locked):
        if key in before:
            metadata[key] = before[key]
        else:
            metadata.pop(key, None)


class SpecStrategy(Strategy):
    """A kind with a spec: it is always there, and a status write may change metadata besides the status."""

    #: numbers that a new object's status shows, all 0.
    counters: tuple[str, ...] = ()
    #: keys of metadata that a write to the status subresource does not change.
    status_reset_metadata: tuple[str, ...] = ()
    #: a change of the annotations is a new generation too.
    annotations_bump_generation = False

    def default(self, obj: JsonObject) -> None:
        self.default_spec(obj, obj.setdefault("spec", {}))

    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        """Fill in the defaults of the spec."""

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = dict.fromkeys(self.counters, 0)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        before = old["metadata"]
        if "generation" not in before:
            obj["metadata"].pop("generation", None)
        elif self.annotations_bump_generation and obj["metadata"]["generation"] == before["generation"]:
            changed = (obj["metadata"].get("annotations") or {}) != (before.get("annotations") or {})
            obj["metadata"]["generation"] += changed

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        reset_non_status_fields(obj, old, *self.status_reset_metadata)


#: what a write to /status leaves alone where upstream resets all metadata (`ResetObjectMetaForStatus`).
ALL_METADATA = ("labels", "annotations", "finalizers", "ownerReferences", "deletionTimestamp")


class ConditionalUpdateStrategy(SpecStrategy):
    """A kind that insists on a resourceVersion in a PUT."""

    unconditional_update = False


class CreateOnUpdateStrategy(SpecStrategy):
    """A kind that a PUT creates."""

    create_on_update = True
