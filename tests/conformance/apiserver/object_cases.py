"""Create and update randomly edited objects on both servers.

Each case is a random walk. Accepted edits accumulate, and a rejected edit is often followed by edits of the fields
that the errors name. This reaches valid combinations of fields without a description of the validation rules.
"""

from collections.abc import Callable
from functools import reduce

from kube32_sim.apimachinery.types import JsonObject
from tests.conformance.apiserver.comparison import Exchange, Request
from tests.conformance.apiserver.mutation import Edit, FieldPath, Mutator
from tests.conformance.apiserver.pair import TABLE, ServerPair
from tests.conformance.apiserver.samples import Sample
from tests.support.waiting import until

CREATES, UPDATES, STATUS_UPDATES = 12, 6, 6
# Controllers inside kube-apiserver write the status of these kinds. Their updates are dry runs, which start after the
# given number of conditions has been written.
_RECONCILED_KINDS = {"APIService": 1, "CustomResourceDefinition": 2, "FlowSchema": 1}
_SUBRESOURCE_FIELDS = {
    "approval": ("status",),
    "finalize": ("spec",),
    "ephemeralcontainers": ("spec", "ephemeralContainers"),
    "resize": ("spec", "containers", "resources"),
    "status": (),
}


def _apply(edits: list[Edit], obj: JsonObject) -> JsonObject:
    return reduce(lambda edited, edit: edit.apply(edited), edits, obj)


class ObjectCase:
    """The requests for one object, from creation to deletion. The exchanges are recorded in the pair."""

    def __init__(self, pair: ServerPair, sample: Sample, mutator: Mutator, namespace: str, seed: str) -> None:
        self._pair, self._type, self._mutator = pair, sample.resource_type, mutator
        self._random = mutator.random
        self._random.seed(f"{self._type.schema} {seed}")
        self._object = sample.build(f"case-{seed}", namespace, self._random.randrange(len(sample.variants)))
        self._collection = sample.collection(namespace)
        self._path = f"{self._collection}/{self._object['metadata']['name']}"
        self._conditions = _RECONCILED_KINDS.get(self._type.kind, 0)
        self._diverged = False

    def run(self) -> None:
        original = self._object
        self._walk(CREATES * (3 if self._type.kind == "Pod" else 1), self._try_create)
        self._stored = self._pair.send("POST", self._collection, original if self._conditions else self._object)
        if self._stored.succeeded:
            self._run_updates()
        self._delete(self._path)

    def _delete(self, path: str) -> None:
        for server in (self._pair.real, self._pair.simulated):
            server.delete(path)

    def _run_updates(self) -> None:
        if self._conditions:
            until(self._is_reconciled, f"{self._path} has its conditions")
            self._stored = self._pair.send("GET", self._path)
        self._adopt(self._stored)
        self._walk(UPDATES // 2, self._try_update)
        for name, near in _SUBRESOURCE_FIELDS.items():
            if self._type.get_subresource(name):
                self._walk(STATUS_UPDATES, self._try_update, f"/{name}", near)
        self._walk(UPDATES // 2, self._try_update)

    def _is_reconciled(self) -> bool:
        conditions = self._pair.real.send(Request("GET", self._path)).body["status"].get("conditions") or ()
        return sum(condition["reason"] != "Installing" for condition in conditions) == self._conditions

    def _walk(
        self, steps: int, send: Callable[[list[Edit], str], Exchange], suffix: str = "", root: FieldPath = ()
    ) -> None:
        """Send a series of edits of the fields below `root`. `suffix` is the subresource part of the URL path."""
        edits: list[Edit] = []
        field, rejected = root, ()
        for _ in range(steps):
            if self._diverged:
                return
            if rejected and rejected[: len(root)] == root and len(edits) < 4 and self._random.random() < 0.5:
                near, unusual, count = rejected[: self._random.choice((None, None, -1))], 0.0, 1
            else:
                edits = []
                near = self._random.choice((root, root, field[:-1]))
                unusual, count = self._random.choice(((0.5, 1), (0.5, 1), (0.0, 6), (0.7, 10)))
            obj = _apply(edits, self._object)
            for _ in range(count):
                field = self._mutator.choose_field(status=suffix == "/status", near=max(near, root, key=len))
                edit = self._mutator.edit(obj, field, unusual, wrong_types=count == 1)
                if edit.value or field != ("metadata", "name"):  # Generated names would differ.
                    edits.append(edit)
                    obj = edit.apply(obj)
            causes = send(edits, suffix).real.body.get("details", {}).get("causes", ())
            rejected = self._mutator.field_of_error(min((cause.get("field", "") for cause in causes), default=""))

    def _try_create(self, edits: list[Edit], _suffix: str) -> Exchange:
        obj = _apply(edits, self._object)
        # Upstream's dry runs skip some checks of addresses and ports. Without a dry run, however, a name such as "a/b"
        # makes it try every address of the range.
        renamed = obj["metadata"]["name"] != self._object["metadata"]["name"]
        dry_run = self._type.kind != "Service" or renamed
        exchange = self._pair.send("POST", self._collection + ("?dryRun=All" if dry_run else ""), obj)
        if not dry_run and 201 in (exchange.real.code, exchange.simulated.code):
            self._delete(self._path)
        if _same_content(exchange) and not renamed:
            self._object = obj
        return exchange

    def _try_update(self, edits: list[Edit], suffix: str) -> Exchange:
        query = f"fieldManager={self._random.choice('ab')}{'&dryRun=All' if self._conditions else ''}"
        path = f"{self._path}{suffix}?{query}"
        exchange = self._pair.follow_up(self._stored, lambda obj: Request("PUT", path, _apply(edits, obj)))
        if 200 in (exchange.real.code, exchange.simulated.code) and not self._conditions:
            self._adopt(exchange)
        return exchange

    def _adopt(self, exchange: Exchange) -> None:
        """Continue from a stored object and compare its Table, or end the case if the servers' objects differ."""
        self._stored, self._object = exchange, exchange.real.body
        self._diverged = not _same_content(exchange)
        if not self._diverged:
            self._pair.send("GET", f"{self._path}?includeObject=None", headers=TABLE)


def _same_content(exchange: Exchange) -> bool:
    """Return whether both writes succeeded and returned the same object."""
    return exchange.succeeded and not any(difference.path.startswith("body") for difference in exchange.differences())
