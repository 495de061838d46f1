"""Define the temporary control plane that a preview runs. `cluster.preview` implements it."""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Protocol

from kube32_controllers.common.scheduler import Scheduler

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.webhook.configuration import WebhookStandIn
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.write import KindHook
from kube32_sim.client.runtime.apply import EventSink
from kube32_sim.features.preview.cluster_copy.admission import InferredAdmission
from kube32_sim.features.preview.cluster_copy.scope import RunScope
from kube32_sim.options import Firmware
from kube32_sim.options.profiles import ProfileChoice
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.storage.memory import MemoryStore


@dataclass(frozen=True, slots=True, kw_only=True)
class ControlPlaneSpec:
    """The settings of a control plane.

    Attributes:
        algorithm: The scheduling rules. It has an empty cache, which the caller must keep up to date.
        delays_pods: Pods take their usual time to start and stop, because that affects the final state.
        is_simulator: The state comes from a simulator. Any other cluster is assumed to run all its provisioners.
        running_images: See `KubeletRules`.
        admission: The plugins of a cluster other than a simulator.
        on_webhook: Answers for each matching admission webhook. No webhook is called.
        events: Receives the controllers' events.
    """

    profile: ProfileChoice
    algorithm: SchedulingAlgorithm
    delays_pods: bool
    is_simulator: bool
    is_strict: bool
    firmware: Firmware
    running_images: frozenset[str] | None
    admission: InferredAdmission
    start_time: float
    pod_hook: KindHook
    on_webhook: WebhookStandIn
    events: EventSink


class ControlPlane(Protocol):
    """A control plane on a virtual clock that has no server and opens no connections."""

    store: MemoryStore
    registry: Registry
    client: LocalClient
    scheduler: Scheduler

    async def serve_custom_types(self) -> None:
        """Serve the types of the CRDs that were written directly to the store."""

    async def bootstrap(self) -> None:
        """Create the default objects that are missing."""

    def start(self, scope: RunScope, errors: dict[str, dict[str, str]]) -> None:
        """Start the controllers, which keep their current errors in `errors` by name and key."""

    async def start_kubelet(self, node: str) -> None:
        """Start the kubelet of a node, unless it is running or the node does not exist."""

    def find_failed_request(self, pod: JsonObject, container: str) -> str | None:
        """Return the Service that a container's script has last failed to reach and the reason, if there is one."""

    async def report_before_next_pass(self, boards: Collection[str]) -> None:
        """Advance to the controllers' next pass. Just before it, the boards report what their running pods leave."""

    async def stop(self) -> None:
        """Stop the controllers and kubelets."""

    async def close(self) -> None: ...


ControlPlaneFactory = Callable[[ControlPlaneSpec], ControlPlane]
