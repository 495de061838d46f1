"""Describe a controller to the controller manager, and select controllers with `--controllers`."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING, NamedTuple

from kube32_controllers.common.node_monitor import NodeTimeouts
from kube32_controllers.common.scheduler import Scheduler
from kube32_controllers.kube32.scheduler import BoardScheduler

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.output.terminal import suggest
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apis.core.service_account_tokens import SigningKey
from kube32_sim.apiserver.registry.resource_metrics import ResourceMetrics
from kube32_sim.client.runtime.controller import Controller
from kube32_sim.options import OptionError, ServeOptions, Traits
from kube32_sim.storage.interface import Store

if TYPE_CHECKING:
    from kube32_sim.apiserver.server.certificate_authority import CertificateAuthority


@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerContext:
    """The collaborators and settings from which controllers are created.

    Attributes:
        options: The cluster's options. A factory passes its controller only the values that it needs.
        enabled: Names of the enabled controllers.
        scheduler: The scheduling loop, or None if it is disabled. It is created first, because the registry uses it.
        computed_resources: Resources that are computed when read, and therefore cannot be deleted.
        ca: The API server's CA certificate in PEM format, or "" without TLS.
        authority: The CA whose client certificates the API server accepts, if any.
        real_now: Returns real Unix time, whatever the cluster's clock says.
        resource_metrics: The readings that kubelets have uploaded, or None if the server accepts none.
    """

    options: ServeOptions
    store: Store
    table: ResourceTable
    clock: Clock
    enabled: Collection[str]
    scheduler: Scheduler | None
    node_timeouts: NodeTimeouts
    computed_resources: Collection[GroupResource]
    ca: str
    signing_key: SigningKey
    authority: CertificateAuthority | None
    authorizer: Authorizer
    real_now: Callable[[], float]
    resource_metrics: ResourceMetrics | None

    @property
    def has_board_scheduler(self) -> bool:
        """Whether the `kube32` or `kestrel` algorithm schedules the pods."""
        return isinstance(self.scheduler, BoardScheduler)


Triggers = Mapping[GroupResource, tuple[bytes, ...] | Callable[[bytes, Store], bool]]
"""The resources whose objects cause a controller to start, each mapped to marker byte strings or to a function.

If a resource has markers, only an object whose JSON contains one of them starts the controller. A function receives
the JSON, and returns whether to start the controller.
"""


class Enabled(Enum):
    """When a controller runs if `--controllers` does not name it."""

    BY_WILDCARD = "with `*`"
    WITH_ANY_OTHER = "with any other"
    ALWAYS = "always"


@dataclass(frozen=True, slots=True)
class ControllerDescriptor:
    """One row of the controller table.

    Attributes:
        name: Name in `--controllers`, logs and metrics. Two rows may share a name if no cluster has both.
        create: Factory of the controller. None if another component does its work, and looks up whether it is enabled.
            Rows with the same factory share the controller of the first enabled one, which does the work of all.
        is_present: Returns whether a cluster with these traits has this controller.
        aliases: Further names, such as those of kube-controller-manager.
        service_account: The kube-system ServiceAccount that the controller writes as, which webhooks and policies can
            match. Without one, it writes as `system:kube-controller-manager`.
        triggers: The controller is imported and started when a matching object exists. If empty, it starts at once.
        interval: Returns the seconds between passes. If that is None, the controller reacts to each change at once.
        enabled: The default, or the name of an earlier row with which this controller is enabled and disabled. The
            latter is only for work that kube-controller-manager does not list as a controller of its own.
    """

    name: str
    create: Callable[[ControllerContext], Controller] | None
    is_present: Callable[[Traits], bool] = lambda traits: True
    aliases: tuple[str, ...] = ()
    service_account: str = ""
    triggers: Triggers = field(default_factory=dict)
    interval: Callable[[ControllerContext], float | None] = lambda context: None
    enabled: Enabled | str = Enabled.BY_WILDCARD


class UnsimulatedController(NamedTuple):
    """A controller of kube-controller-manager that no profile has, and why, for the reference page."""

    name: str
    reason: str
    aliases: tuple[str, ...] = ()


class ControllerSelection(NamedTuple):
    """The result of `select_controllers`.

    Attributes:
        enabled: The rows of the controllers to run, in start order.
        unavailable: Names that were enabled explicitly, but that the profile has no controller for.
    """

    enabled: tuple[ControllerDescriptor, ...]
    unavailable: tuple[str, ...]


def select_controllers(
    selection: str, traits: Traits, table: Sequence[ControllerDescriptor], unsimulated: Sequence[UnsimulatedController]
) -> ControllerSelection:
    """Return the controllers of a cluster that a `--controllers` list enables.

    As in kube-controller-manager, `*` enables all, `a` enables one and `-a` disables one. `none` disables all.
    `unsimulated` holds the controllers that have no row in `table`.

    Raises:
        OptionError: A name is unknown.
    """
    words = [word.strip() for word in selection.split(",") if word.strip()]
    if words == ["none"]:
        words = []
    explicit: dict[str, bool] = {}
    for word in words:
        if word != "*":
            name = _resolve_alias(word, table, unsimulated)
            # Enabling takes precedence, so that `*,-job,job` runs the controller.
            explicit[name] = explicit.get(name, False) or not word.startswith("-")

    defaults: dict[Enabled | str, bool] = {
        Enabled.BY_WILDCARD: "*" in words,
        Enabled.WITH_ANY_OTHER: "*" in words or any(explicit.values()),
        Enabled.ALWAYS: True,
    }
    enabled: dict[str, ControllerDescriptor] = {}
    rows = [row for row in table if row.is_present(traits)]
    for row in rows:
        by_default = defaults.get(row.enabled, row.enabled in enabled)
        if explicit.get(row.name, by_default):
            enabled[row.name] = row
    unavailable = tuple(name for name, wanted in explicit.items() if wanted and name not in enabled)
    return ControllerSelection(tuple(enabled.values()), unavailable)


def _resolve_alias(
    word: str, table: Sequence[ControllerDescriptor], unsimulated: Sequence[UnsimulatedController]
) -> str:
    name = word.removeprefix("-")
    for row in table:
        if name == row.name or name in row.aliases:
            return row.name
    if any(name == other.name or name in other.aliases for other in unsimulated):
        return name
    names = sorted({row.name for row in table})
    message = f'invalid value "{word}" for --controllers: must be one of {", ".join(names)}'
    raise OptionError(message + suggest(name, names))
