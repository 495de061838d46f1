"""Build the registry and its in-process users, which a cluster and a preview's copy both need."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kube32_controllers.common.scheduler import Scheduler
from kube32_controllers.kube32.kestrel_scheduler import KestrelScheduler
from kube32_controllers.kube32.scheduler import BoardScheduler, build_creation_event

from kube32_sim.apimachinery.authorization import Authorizer
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.metrics import ClusterMetrics
from kube32_sim.apis.builtin import enable_canaries, enable_leniency, remove_kube32_types
from kube32_sim.apiserver.admission.webhook.configuration import WebhookStandIn
from kube32_sim.apiserver.loopback import LocalClient
from kube32_sim.apiserver.registry.kinds.pods import PodBindingHook
from kube32_sim.apiserver.registry.rbac import build_authorizer
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.write import KindHook
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.cluster.controller_manager import create_recorder
from kube32_sim.cluster.initial_state import InitialState
from kube32_sim.cluster.profile import Profile
from kube32_sim.cluster.registry_factory import build_registry
from kube32_sim.options import Capability, ServeOptions
from kube32_sim.storage.watch import WatchBroadcaster


@dataclass(frozen=True, slots=True, kw_only=True)
class InProcessApi:
    """The registry, and the parts that use it without HTTP. `scheduler` is None if scheduling is disabled."""

    registry: Registry
    broadcaster: WatchBroadcaster
    http_broadcaster: WatchBroadcaster
    client: LocalClient
    recorder: EventRecorder
    scheduler: Scheduler | None
    metrics: ClusterMetrics


def build_in_process_api(
    options: ServeOptions,
    profile: Profile,
    state: InitialState,
    scheduler: Scheduler | None,
    *,
    extra_hooks: Sequence[KindHook] = (),
    instead_of_webhooks: WebhookStandIn | None = None,
    runs_locally: Callable[[JsonObject, JsonObject], bool] = lambda pod, container: False,
) -> InProcessApi:
    """Build the API of a cluster or of a preview's copy. See `build_registry` for the keyword arguments."""
    store = state.store
    if Capability.KUBE32_GROUP not in profile.traits.capabilities:
        remove_kube32_types(state.table)
    if profile.api.lenient:
        enable_leniency(state.table, strict=profile.api.strict)
    if Capability.KUBE32_GROUP in profile.traits.capabilities and profile.firmware.api.has_canaries:
        enable_canaries(state.table)
    broadcaster = WatchBroadcaster(store, state.clock)
    http_broadcaster = broadcaster
    if store.defers_durability:  # HTTP clients must not see a write that can still be rolled back.
        http_broadcaster = WatchBroadcaster(store, state.clock, durable_only=True)
    metrics = ClusterMetrics(scheduler)

    def record_creation_event(pod: JsonObject) -> None:
        # The recorder writes through the registry, so it is created after this hook.
        if event := build_creation_event(pod):
            recorder.record(event)

    pod_binding = None
    if isinstance(scheduler, BoardScheduler):
        pod_binding = PodBindingHook(store, scheduler, record_creation_event, state.clock.crashes)
    if isinstance(scheduler, KestrelScheduler):
        from kube32_sim.features.boards.kestrel_warnings import KestrelWarningHook

        extra_hooks = [KestrelWarningHook(scheduler.cache, profile.traits), *extra_hooks]
    registry = build_registry(
        options=options,
        profile=profile,
        state=state,
        authorizer=_build_authorizer(options, state),
        broadcasters={broadcaster, http_broadcaster},
        pod_binding=pod_binding,
        has_scheduler=scheduler is not None,
        runs_locally=runs_locally,
        extra_hooks=extra_hooks,
        instead_of_webhooks=instead_of_webhooks,
    )
    client = LocalClient(registry, broadcaster)
    recorder = create_recorder(client, state.clock)
    return InProcessApi(
        registry=registry,
        broadcaster=broadcaster,
        http_broadcaster=http_broadcaster,
        client=client,
        recorder=recorder,
        scheduler=scheduler,
        metrics=metrics,
    )


def _build_authorizer(options: ServeOptions, state: InitialState) -> Authorizer:
    """Build the authorizer that `--authorization-mode` selects.

    If that option is not set, users with a static token or a client certificate have full access.
    """
    allow_all = not options.authorization_mode
    superusers = [user.name for user in (state.credentials.users_by_token or {}).values()] if allow_all else []
    return build_authorizer(options.authorization_modes, state.store, superusers, allow_certificates=allow_all)
