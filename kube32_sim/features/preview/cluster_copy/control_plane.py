"""Define the temporary control plane that a preview runs. `cluster.preview` implements it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Protocol

from kube32_controllers.common.scheduler import Scheduler

from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apiserver.admission.request import WebhookStandIn
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.write import KindHook
from kube32_sim.client.runtime.apply import EventSink
from kube32_sim.storage.objects import StoredObject


@dataclass(frozen=True, slots=True, kw_only=True)
class ControlPlaneSpec:
    """The settings of a control plane.

    Attributes:
        profile: The value of `serve --profile`.
        scheduler: Has an empty cache, which the caller must keep up to date.
        binds_daemon_pods: The DaemonSet controller bypasses the scheduler, as it does with `--scheduler-profile`.
        is_simulator: The state comes from a simulator. Any other cluster is assumed to run all its provisioners.
        on_webhook: Answers for each matching admission webhook. No webhook is called.
    """

    profile: str
    scheduler: Scheduler
    binds_daemon_pods: bool
    is_simulator: bool
    start_time: float
    pod_hook: KindHook
    on_webhook: WebhookStandIn


@dataclass(frozen=True, slots=True, kw_only=True)
class RunScope:
    """The part of a cluster that runs. The rest stays as it is and costs no time.

    Attributes:
        list_active: Lists the objects that controllers examine when they start. Others wait for their next change.
        list_indexed_pods: Lists the pods that controllers must know even at rest: orphans, and users of claims.
        is_frozen: Returns whether kubelets must leave a pod alone.
        needs_pods: Returns whether the controller with the given name must see existing pods and nodes at its start.
        may_reconcile: Returns whether the controller with the given name may act on a key.
        monitors_nodes: Missing heartbeats are noticed.
        runs_scripts: Containers run their commands, and no controller runs.
        events: Receives the controllers' events.
        errors: Receives the current errors of the controllers, by controller and key.
    """

    list_active: Callable[[GroupResource], Iterable[StoredObject]]
    list_indexed_pods: Callable[[], Iterable[StoredObject]]
    is_frozen: Callable[[JsonObject], bool]
    needs_pods: Callable[[str], bool]
    may_reconcile: Callable[[str, str], bool]
    monitors_nodes: bool
    runs_scripts: bool
    events: EventSink
    errors: dict[str, dict[str, str]]


class ControlPlane(Protocol):
    """A control plane on a virtual clock that has no server and opens no connections."""

    registry: Registry
    client: LocalClient

    async def serve_custom_types(self) -> None:
        """Serve the types of the CRDs that were written directly to the store."""

    async def bootstrap(self) -> None:
        """Create the default objects that are missing."""

    def start(self, scope: RunScope) -> None:
        """Start the controllers. They can be started again after `stop`."""

    async def start_kubelet(self, node: str) -> None:
        """Start the kubelet of a node, unless it is running or the node does not exist."""

    async def stop(self) -> None:
        """Stop the controllers and kubelets."""

    async def close(self) -> None: ...


ControlPlaneFactory = Callable[[ControlPlaneSpec], ControlPlane]
