"""Record a workload's pod templates as ControllerRevisions, for `kubectl rollout history` and `undo`.

Follows `pkg/controller/history` of Kubernetes 1.36.
"""

from collections.abc import Callable

import orjson

from kube32_controllers.common.util.metadata import build_metadata_patch
from kube32_controllers.common.util.ownership import build_controller_reference, is_controlled_by
from kube32_controllers.common.util.pod_control import compute_template_hash
from kube32_controllers.common.util.status import build_status_patch
from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONTROLLER_REVISIONS, Resource
from kube32_sim.client.runtime.controller import Action, Create, Delete, Lister, Patch

_MAX_PREFIX = 223  # as upstream; leaves room for the hash in a name


def get_revision_template(revision: JsonObject) -> JsonObject:
    """Return the pod template stored in a ControllerRevision, or {} if it is missing or malformed."""
    value = revision
    for key in ("data", "spec", "template"):
        value = value[key] if isinstance(value.get(key), dict) else {}
    template = {key: item for key, item in value.items() if key != "$patch"}
    if isinstance(metadata := template.get("metadata"), dict):  # Kubernetes < 1.34 wrote `creationTimestamp: null`.
        template["metadata"] = {key: item for key, item in metadata.items() if item is not None}
    return template


class RevisionHistory:
    """The ControllerRevisions of one StatefulSet or DaemonSet.

    Attributes:
        revisions: The stored revisions, oldest first.
        latest: The revision of the owner's current template. If it is new, the actions from `sync` store it.
    """

    def __init__(self, resource: Resource, kind: str, owner: JsonObject, lister: Lister, hash_label: str) -> None:
        self._resource = resource
        self._owner = owner
        self._lister = lister
        self._namespace = owner["metadata"]["namespace"]
        self._reference = build_controller_reference("apps/v1", kind, owner)
        self._collisions = owner.get("status", {}).get("collisionCount", 0)
        self.revisions = sorted(
            self._list_revisions(), key=lambda item: (item.get("revision", 0), item["metadata"]["name"])
        )
        self._next_number = max((item.get("revision", 0) for item in self.revisions), default=0) + 1
        equal = [item for item in self.revisions if get_revision_template(item) == owner["spec"]["template"]]
        self.latest = equal[-1] if equal else self._build_revision(hash_label)

    def sync(self) -> list[Action]:
        """Return the next actions needed to store `latest` as the newest revision, or [] if none are needed.

        The caller must apply these actions before changing any pods.
        """
        if "deletionTimestamp" in self._owner["metadata"]:
            return []
        if orphans := [item for item in self.revisions if get_controller_of(item) is None]:
            return [self._build_adoption_patch(item) for item in orphans]
        name = self.latest["metadata"]["name"]
        if "uid" in self.latest["metadata"]:  # already stored
            if self.latest is self.revisions[-1]:
                return []
            # A rollback reuses the old revision under a new number.
            return [Patch(CONTROLLER_REVISIONS, self._namespace, name, {"revision": self._next_number})]
        if self._lister.get(CONTROLLER_REVISIONS, self._namespace, name) is not None:
            # Another revision has this name. Counting the collision changes the hash.
            return [build_status_patch(self._resource, self._owner, collisionCount=self._collisions + 1)]
        # kubectl detects a rollback to the current template by comparing `data` bytewise with sorted JSON.
        revision = orjson.loads(orjson.dumps(self.latest, option=orjson.OPT_SORT_KEYS))
        return [Create(CONTROLLER_REVISIONS, self._namespace, revision)]

    def truncate(self, is_live: Callable[[JsonObject], bool], *, count_live: bool = False) -> list[Action]:
        """Return the actions that delete the oldest unused revisions beyond `revisionHistoryLimit`.

        With `count_live`, old revisions that are still in use count toward the limit, as they do for a DaemonSet.
        """
        unused = [item["metadata"] for item in self.revisions if item is not self.latest and not is_live(item)]
        limit = self._owner["spec"].get("revisionHistoryLimit", 10)
        count = len(self.revisions) - 1 if count_live else len(unused)
        excess = unused[: count - limit] if 0 <= limit < count else []
        return [Delete(CONTROLLER_REVISIONS, self._namespace, item["name"], item["uid"]) for item in excess]

    def _list_revisions(self) -> list[JsonObject]:
        """Return the controlled revisions or, if there are none, the orphans that match the selector."""
        uid = self._reference["uid"]
        owned = self._lister.list_owned(CONTROLLER_REVISIONS, uid)
        if controlled := [item for item in owned if is_controlled_by(item, self._owner)]:
            return controlled
        matches = compile_label_selector(self._owner["spec"]["selector"]).matches
        return [
            item
            for item in self._lister.list(CONTROLLER_REVISIONS, self._namespace)
            if get_controller_of(item) is None and matches(item["metadata"].get("labels") or {})
        ]

    def _build_adoption_patch(self, revision: JsonObject) -> Patch:
        others = [
            ref for ref in revision["metadata"].get("ownerReferences") or () if ref["uid"] != self._reference["uid"]
        ]
        return build_metadata_patch(CONTROLLER_REVISIONS, revision, {"ownerReferences": [*others, self._reference]})

    def _build_revision(self, hash_label: str) -> JsonObject:
        template = self._owner["spec"]["template"]
        value = compute_template_hash(
            {**template, "collisionCount": self._collisions} if self._collisions else template
        )
        metadata = {
            "name": f"{self._reference['name'][:_MAX_PREFIX]}-{value}",
            "labels": {**template.get("metadata", {}).get("labels", {}), hash_label: value},
            "annotations": self._owner["metadata"].get("annotations", {}),
            "ownerReferences": [self._reference],
        }
        data = {"spec": {"template": {"$patch": "replace", **template}}}
        return {"metadata": metadata, "data": data, "revision": self._next_number}
