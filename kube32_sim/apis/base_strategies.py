"""Base classes for the write strategies of built-in kinds that have a spec."""

from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject


def reset_non_status_fields(obj: JsonObject, old: JsonObject, *metadata_keys: str) -> None:
    """Discard the changes that a write to the status subresource is not allowed to make.

    All top-level fields except status, metadata, apiVersion and kind are restored from `old`, as are
    `metadata.generation` and the given metadata keys.
    """
    for key in obj.keys() - old.keys() - {"status", "apiVersion", "kind"}:
        del obj[key]
    for key in old.keys() - {"metadata", "status", "apiVersion", "kind"}:
        obj[key] = old[key]
    obj.setdefault("status", {})
    metadata = obj["metadata"]
    old_metadata = old["metadata"]
    for key in ("generation", *metadata_keys):
        if key in old_metadata:
            metadata[key] = old_metadata[key]
        else:
            metadata.pop(key, None)


class SpecStrategy(Strategy):
    """Base strategy for kinds that have a spec. Defaulting adds an empty spec if it is missing.

    A status update may also change metadata, except for the generation and the keys in `status_reset_metadata`.
    """

    # Status fields that are set to 0 on create.
    initial_status_counters: tuple[str, ...] = ()
    # Metadata keys that a status update cannot change.
    status_reset_metadata: tuple[str, ...] = ()
    annotations_bump_generation = False

    def set_defaults(self, obj: JsonObject) -> None:
        self.set_spec_defaults(obj, obj.setdefault("spec", {}))

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        """Fill in the defaults of the spec."""

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = dict.fromkeys(self.initial_status_counters, 0)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        old_metadata = old["metadata"]
        if "generation" not in old_metadata:
            obj["metadata"].pop("generation", None)
        elif self.annotations_bump_generation and obj["metadata"]["generation"] == old_metadata["generation"]:
            changed = (obj["metadata"].get("annotations") or {}) != (old_metadata.get("annotations") or {})
            obj["metadata"]["generation"] += changed

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        reset_non_status_fields(obj, old, *self.status_reset_metadata)


# Metadata keys that upstream's `ResetObjectMetaForStatus` restores on a status update.
ALL_METADATA = ("labels", "annotations", "finalizers", "ownerReferences", "deletionTimestamp")


class ConditionalUpdateStrategy(SpecStrategy):
    """Strategy for a kind that requires a resourceVersion in a PUT."""

    allow_unconditional_update = False
