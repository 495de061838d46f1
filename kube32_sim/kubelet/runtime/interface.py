"""The interface between the pod lifecycle and what containers do.

The lifecycle only asks questions through `RuntimeView`. It returns the attempts and probes to start as data, so it
stays a pure function of the pod, its previous state and these answers.
"""

from collections.abc import Collection, Iterator, Mapping
from math import inf
from typing import Literal, NamedTuple, Protocol

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_sidecar
from kube32_sim.apis.sim.container_behaviors import ImagePull
from kube32_sim.version import PROVIDER

ProbeKind = Literal["startup", "readiness", "liveness"]
ContainerKind = Literal["container", "init", "sidecar", "ephemeral"]
HookKind = Literal["postStart", "preStop"]

START_ERROR = "StartError"  # the termination reason of a command that cannot be executed


class RuntimeFeatures(NamedTuple):
    """What differs between the container runtimes of the kinds of node. The defaults describe containerd.

    Attributes:
        id_prefix: The scheme of container IDs.
        runs_all_containers: Init containers and all regular containers run, and not only the first regular one.
        runs_probes: The kubelet executes probes, so the user must be told when their results are assumed.
        runs_hooks: The kubelet executes postStart and preStop hooks.
        reports_assumptions: An assumption causes a NotSimulated Event, and can fail a task (`--on-unsimulated`).
        delays_volume_updates: A mounted ConfigMap or Secret changes at the pod's next sync instead of at once.
        balances_requests: A script's requests to a cluster IP are spread over the endpoints, as by kube-proxy.
    """

    id_prefix: str = PROVIDER
    runs_all_containers: bool = True
    runs_probes: bool = True
    runs_hooks: bool = True
    reports_assumptions: bool = True
    delays_volume_updates: bool = True
    balances_requests: bool = True


class Attempt(NamedTuple):
    """One start of the container `name`. `started_at` is a Unix time."""

    name: str
    restart_count: int
    started_at: float
    container_id: str


class AttemptPlan(NamedTuple):
    """What an attempt does if nothing stops it. Times are in seconds, and infinity means never or not known yet.

    Attributes:
        duration: Time from the start until the container exits.
        reason: Overrides the termination reason that follows from `exit_code`.
        ready_after: Time from the start until the container can be ready.
        stop_after: Time from SIGTERM until the container exits.
        handles_sigterm: It then exits with 0 instead of 143.
        real_time_probes: The probes whose delays and periods the runtime counts itself, for a local program.
    """

    duration: float = inf
    exit_code: int = 0
    reason: str = ""
    ready_after: float = 0.0
    stop_after: float = 0.0
    handles_sigterm: bool = False
    real_time_probes: tuple[ProbeKind, ...] = ()


class ProbeRequest(NamedTuple):
    """A request to run a container's probe that became due at the Unix time `due`."""

    name: str
    kind: ProbeKind
    due: float


class Environment(NamedTuple):
    """The variables that a container's manifest gives it.

    Attributes:
        variables: None is a value that is unknown, such as one in a Secret that is only assumed to exist.
        is_complete: The manifest sets no other variables. It may if `envFrom` names such a Secret.
        secret_names: The variables whose values come from a Secret, wholly or in part.
        is_too_large: The variables exceed `MAX_EXPANDED_CHARACTERS`, so all of them count as unknown.
    """

    variables: dict[str, str | None]
    is_complete: bool
    secret_names: Collection[str] = ()
    is_too_large: bool = False

    @property
    def public_variables(self) -> dict[str, str | None]:
        """The variables to expand in a message. A reference to a secret one is then shown as it was written."""
        return {name: value for name, value in self.variables.items() if name not in self.secret_names}


class ProbeResult(NamedTuple):
    """The answer to a probe.

    Attributes:
        output: The text for the Unhealthy Event.
        stable: The answer stays the same until the container's files change, or a Service that it has asked for. The
            kubelet does not repeat a stable probe before then.
        errored: The probe could not be attempted, which never restarts a container.
    """

    success: bool
    output: str = ""
    stable: bool = True
    errored: bool = False


class HookResult(NamedTuple):
    """Whether a lifecycle hook has succeeded, and the Unix time at which it ended."""

    success: bool
    time: float


class SetupFault(NamedTuple):
    """The error with which the runtime fails to create something, until a Unix time or, if that is None, forever."""

    message: str
    until: float | None


class DiskUsage(NamedTuple):
    """The bytes in a pod's `emptyDir` volumes and in its containers' writable layers and logs, by name.

    A volume or container that no script has used may be missing.
    """

    volumes: Mapping[str, int]
    containers: Mapping[str, int]


class RuntimeView(Protocol):
    """Read-only answers about the containers of one pod."""

    def get_image_pull(self, name: str) -> ImagePull | None:
        """Return how a container's image is pulled, or None if it is present on the node."""

    def get_image_user(self, name: str) -> int | str | None:
        """Return the ID or name of the user that a container's image runs as, or None if it is unknown."""

    def find_setup_fault(
        self, name: str, reason: str, restart_count: int, since: float, now: float
    ) -> SetupFault | None:
        """Return the fault with `reason` that holds up an attempt at `now`, if its setup was first tried at `since`."""

    def derive_container_id(self, name: str, restart_count: int) -> str:
        """Return the ID for an attempt that starts now."""

    def get_plan(self, attempt: Attempt) -> AttemptPlan:
        """Return what an attempt does. The answer changes when its script exits or the pod's annotations change."""

    def get_termination_message(self, attempt: Attempt, exit_code: int) -> str:
        """Return the termination message of an attempt that is ending."""

    def get_probe_result(self, attempt: Attempt, kind: ProbeKind, due: float | None) -> ProbeResult | None:
        """Return the answer to a probe that is due at `due`, or None if the probe must be run first.

        If `due` is None, return only an answer that would also hold for later probes.
        """

    def get_hook_result(self, attempt: Attempt, kind: HookKind) -> HookResult | None:
        """Return the result of an attempt's lifecycle hook, or None until the hook has ended."""


def get_hook(container: JsonObject, kind: HookKind) -> JsonObject:
    """Return a container's lifecycle hook, or {} if it has none."""
    return (container.get("lifecycle") or {}).get(kind) or {}


def get_network_action(handler: JsonObject) -> JsonObject:
    """Return the HTTP, TCP or gRPC action of a probe or hook. It is empty for any other."""
    return handler.get("httpGet") or handler.get("tcpSocket") or handler.get("grpc") or {}


def find_handler_port(container: JsonObject, handler: JsonObject) -> int | None:
    """Return a probe's or hook's port, 0 if it has none, or None if the container does not declare its name."""
    port = get_network_action(handler).get("port", 0)
    if isinstance(port, int):
        return port
    return next((entry["containerPort"] for entry in container.get("ports") or () if entry.get("name") == port), None)


def get_security_setting(pod: JsonObject, container: JsonObject, name: str) -> int | None:
    """Return a field such as `runAsUser` from the container's security context, or else from the pod's."""
    for context in (container.get("securityContext"), pod["spec"].get("securityContext")):
        if context and context.get(name) is not None:
            return int(context[name])
    return None


def iter_containers(pod: JsonObject) -> Iterator[tuple[JsonObject, ContainerKind]]:
    """Yield the spec and kind of a pod's init, regular and ephemeral containers, in that order."""
    for spec in pod["spec"].get("initContainers") or ():
        yield spec, "sidecar" if is_sidecar(spec) else "init"
    for spec in pod["spec"]["containers"]:
        yield spec, "container"
    for spec in pod["spec"].get("ephemeralContainers") or ():
        yield spec, "ephemeral"


def find_container(pod: JsonObject, name: str) -> tuple[JsonObject, ContainerKind]:
    """Return the spec and kind of a pod's container. Raise KeyError if there is none with that name."""
    for spec, kind in iter_containers(pod):
        if spec["name"] == name:
            return spec, kind
    raise KeyError(name)


def find_volume(pod: JsonObject, name: str) -> JsonObject:
    """Return the entry of a pod's `volumes` with this name, or {} if there is none."""
    return next((volume for volume in pod["spec"].get("volumes") or () if volume["name"] == name), {})


def is_wasm_container(pod: JsonObject, container: JsonObject) -> bool:
    """Return whether a container has a `wasm://` image, or its pod's annotations supply a module."""
    has_module = not get_annotations(pod).keys().isdisjoint(("kube32.io/wasm-sha256", "kube32.io/wasm-base64"))
    return has_module or str(container.get("image", "")).startswith("wasm://")
