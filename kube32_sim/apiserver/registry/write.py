"""Define the state of a write, the plan that selects its steps, and the hook for kind-specific steps."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceType, WebhookConverter
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.offload import LARGE_INPUT_BYTES
from kube32_sim.apiserver.admission.plugins import PluginChain
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.storage.interface import TransactionConflictError
from kube32_sim.storage.objects import StoredObject

TransformFunc = Callable[[JsonObject], JsonObject]
"""Computes the new, decoded object from the stored one, or raises ApiError. It may run in a worker thread.

The result must not share any part with the stored object that defaulting or allocation could modify.
"""


class ObjectChangedError(TransactionConflictError):
    """A write was prepared from data that has since changed, so it must be prepared again."""


class SubresourceView(NamedTuple):
    """The form in which webhooks and policies see a subresource write, such as the Scale of a Deployment.

    Neither conversion function modifies its arguments.

    Attributes:
        from_parent: Builds the subresource object from its parent.
        to_parent: Builds the updated parent from the parent and the mutated subresource object.
    """

    subresource: str
    body: ResourceType
    from_parent: Callable[[JsonObject], JsonObject]
    to_parent: Callable[[JsonObject, JsonObject], JsonObject]


class KindHook:
    """Extra steps for the writes of some kinds, such as allocating a Service's addresses.

    Subclasses override the steps that they need. `prepare`, `prepare_deletion`, `reject` and `commit` may raise
    ApiError. A deletion has only the second.

    Attributes:
        resources: The types whose writes the hook takes part in, unless it overrides `applies_to`.
        guard_key: Names the state that `commit` shares with other replicas, if any (see `Store.guard`).
        sees_own_events: The simulator's own Events must leave their fast path, if the hook applies to Events.
    """

    resources: Collection[GroupResource] = ()
    guard_key = ""
    sees_own_events = True

    def applies_to(self, resource_type: ResourceType) -> bool:
        """Return whether the hook takes part in writes of a type. The result is cached."""
        return resource_type.group_resource in self.resources

    def prepare(self, write: Write) -> None:
        """Modify `write.obj` before defaulting and admission. This may run in a worker thread."""

    def prepare_deletion(self, write: Write) -> None:
        """Check the deletion of `write.old`. This may change `write.delete_options`, and may set `write.obj`."""

    def reject(self, write: Write) -> None:
        """Raise an error that takes precedence if the object is invalid, exceeds a quota or already exists.

        This may run in a worker thread.
        """

    async def commit(self, write: Write) -> None:
        """Complete `write.obj` and store what it depends on, atomically with the write. This also runs in a dry run."""

    def abort(self, write: Write) -> None:
        """Undo `commit`, because the object itself could not be stored."""

    def after_create(self, stored: StoredObject) -> None:
        """Handle a newly stored object."""


@dataclass(frozen=True, slots=True)
class WritePlan:
    """The steps that apply to one operation on one resource type. `Planner` builds and caches plans.

    Attributes:
        operation: CREATE, UPDATE or DELETE.
        plugins: The built-in admission plugins.
        subresource: The subresource that admission sees.
        has_dynamic_admission: A webhook or policy could match.
        calls_webhooks: An admission webhook could match, or the type has a conversion webhook.
        may_suspend: Even a write of a small object may let other writes run before it is stored.
    """

    operation: str
    plugins: PluginChain
    subresource: str = ""
    hooks: Sequence[KindHook] = ()
    converter: WebhookConverter | None = None
    has_dynamic_admission: bool = False
    calls_webhooks: bool = False
    may_suspend: bool = False


@dataclass(slots=True)
class Write:
    """The state of one create, update or deletion, from its request to its commit.

    The verb sets the input:

    Attributes:
        context: The request as strategies and admission plugins see it.
        warnings: Every step adds to this list, which is passed to `request.warn` when the write succeeds or fails.
            Duplicates are dropped then, because a step can be repeated after a conflict.
        body: The object of a create or PUT.
        transform: Computes the object of a patch.
        admit: See `Registry.delete`.
        may_be_from_kubelet: The deletion names one object and no propagation policy, unlike those of kubectl.
        managed: The input's managedFields are already up to date.
        view: The subresource that webhooks and policies see instead of the object.
        is_stale: See `Registry.patch`.
        modules: The inline Wasm modules that were extracted from the object, by digest.
        scheduling_group: The `schedulingGroup` of the object's pod spec, which defaulting drops. Set by a hook.
        may_be_outdated: The client has read the object, but perhaps not its current revision. Set by a hook.

    The steps fill in the rest:

    Attributes:
        size: The bytes of input that the steps process.
        may_suspend: The steps may call a webhook or run in a worker thread, so other writes can run in the meantime.
        current: The stored object on which an update or deletion is based.
        old: The content of `current`, in the requested version if there is a conversion webhook. None for a create.
        obj: The new object. For a deletion, it is empty unless a hook replaces the state that is marked as deleted.
        converted: The object for the response, if there is a conversion webhook.
        stored: The object after the commit, or its last state if it was removed. None after a dry run.
    """

    request: WriteRequest
    plan: WritePlan
    context: WriteContext
    warnings: list[str]
    body: JsonObject | None = None
    transform: TransformFunc | None = None
    delete_options: DeleteOptions | None = None
    admit: bool = True
    may_be_from_kubelet: bool = False
    managed: bool = False
    view: SubresourceView | None = None
    is_stale: Callable[[JsonObject], bool] | None = None
    modules: dict[str, bytes] = field(default_factory=dict)
    scheduling_group: object = None
    may_be_outdated: bool = False

    size: int = 0
    may_suspend: bool = False
    current: StoredObject | None = None
    old: JsonObject | None = None
    obj: JsonObject = field(default_factory=dict)
    converted: JsonObject | None = None
    stored: StoredObject | None = None

    def set_size(self, size: int) -> None:
        """Record the size of the input in bytes. The steps of a large write run in a worker thread."""
        self.size = size
        self.may_suspend = self.may_suspend or self.plan.may_suspend or size >= LARGE_INPUT_BYTES

    def set_name(self, name: str) -> None:
        """Record the name of a new object, which may come from the body, from admission or from `generateName`."""
        if name != self.request.name:
            self.request = self.request._replace(name=name)
            self.context.name = name

    def check_unchanged(self, latest: StoredObject | None) -> None:
        """Raise ObjectChangedError unless `latest` is the revision from which the write was prepared."""
        if latest is None or self.current is None or latest.revision != self.current.revision:
            raise ObjectChangedError
