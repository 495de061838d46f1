"""Configuration of the built-in admission plugins."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior
from kube32_sim.options import BASELINE, DEFAULT_LIMITS, Firmware
from kube32_sim.options.admission import DEFAULT_PLUGINS


@dataclass(frozen=True, slots=True)
class AdmissionConfig:
    """Settings for the built-in admission plugins.

    Attributes:
        plugins: The names of the enabled plugins.
        default_toleration_seconds: Duration of the default not-ready and unreachable tolerations.
        board_annotations: Reject malformed `kube32.io/` pin annotations and inline modules, and warn about others.
        sets_overhead: A pod's overhead is that of the Wasm runtime, whatever its client or its RuntimeClass says.
        counts_board_hardware: A quota counts a named pin or bus as one of its kind, and a LimitRange takes a pod's
            PSRAM from its request or its limit, and otherwise as 0.
        prefers_nodes: The scheduler honors `kube32.io/prefer-nodes`, so that annotation needs no warning.
        binds_local_claims: The scheduler binds claims, so they get the default class of kube32, and no warning.
        firmware: The version of kube32 that the server imitates. It knows the overhead of its modules.
        require_namespace: Reject new objects whose namespace does not exist.
        resolve_classes: Apply a pod's PriorityClass and RuntimeClass, and require them to exist.
        require_default_account: ServiceAccount admission also rejects a pod if the `default` account is missing.
        token_volumes: ServiceAccount admission mounts the account's token in a pod's containers.
        unreconciled_warnings: Warn on the creation of objects that no controller acts on.
        release_remedy: How to get the controllers and rules of kube32 0.2, if the server has an older firmware.
        controllers: Names of the running controllers, whose kinds need no such warning.
        storage_provisioners: The further provisioners that are simulated, whose claims need no warning.
        sim_annotations: Reject simulator annotations with an unknown name or an invalid value.
        annotation_warnings: Warn about misplaced simulator annotations, and about pods that never exit without one.
        find_behavior: Returns the behavior of a pod's container, given the labels of its node.
        may_exit_by_itself: Tells whether a pod's container, given its behavior, may exit because of its command.
        quota_by_status: Read limits and usage from each quota's status instead of counting objects.
        quota_recount: Count objects even with `quota_by_status`, because the status can lag other replicas' writes.
        max_object_bytes: Maximum size of a stored object.
    """

    plugins: frozenset[str] = frozenset(DEFAULT_PLUGINS) - {"ServiceAccount"}
    default_toleration_seconds: int = 300
    board_annotations: bool = False
    sets_overhead: bool = False
    counts_board_hardware: bool = False
    prefers_nodes: bool = False
    binds_local_claims: bool = False
    firmware: Firmware = field(default=BASELINE, compare=False)
    require_namespace: bool = True
    resolve_classes: bool = True
    require_default_account: bool = False
    token_volumes: bool = False
    unreconciled_warnings: bool = False
    release_remedy: str | None = None
    controllers: frozenset[str] = frozenset()
    storage_provisioners: frozenset[str] = frozenset()
    sim_annotations: bool = False
    annotation_warnings: bool = False
    find_behavior: Callable[[JsonObject, JsonObject, Mapping[str, str]], ContainerBehavior | None] = field(
        default=lambda pod, container, node_labels: None, compare=False
    )
    may_exit_by_itself: Callable[[JsonObject, JsonObject, ContainerBehavior | None], bool] = field(
        default=lambda pod, container, behavior: False, compare=False
    )
    quota_by_status: bool = False
    quota_recount: bool = False
    max_object_bytes: int = DEFAULT_LIMITS.max_object_bytes
