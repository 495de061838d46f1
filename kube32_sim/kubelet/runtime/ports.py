"""Decide what a pod does on a TCP port, for scripts, probes and port forwarding. All functions are pure."""

from collections.abc import Sequence
from typing import NamedTuple, get_args

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior
from kube32_sim.kubelet.runtime.interface import ProbeKind, ProbeResult, find_handler_port, iter_containers
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.sources import has_script
from kube32_sim.kubelet.runtime.unsimulated import PROBE_SUCCESS


class PortAnswer(NamedTuple):
    """What a pod does on a port. By default, it accepts the connection, and its reply is not known.

    Attributes:
        refusal: Why the pod refuses the connection, as a clause that can follow "because".
        behavior: The behavior whose `http` entries give the replies.
        is_undeclared: It is only assumed to accept the connection, and declares other ports but not this one.
    """

    refusal: str | None = None
    behavior: ContainerBehavior | None = None
    is_undeclared: bool = False


class RunningContainer(NamedTuple):
    """An attempt, and the behavior that matches its container now, which may not be the one it started with."""

    record: AttemptRecord
    behavior: ContainerBehavior | None


def decide_answer(
    pod: JsonObject, port: int, running: Sequence[RunningContainer], *, has_local_program: bool
) -> PortAnswer:
    """Return what a pod does on a port. `running` leaves out ordinary init containers."""
    behaviors = [each.behavior for each in running if each.behavior is not None]
    for behavior in behaviors:
        if any(reply.port == port for reply in behavior.http):
            return PortAnswer(behavior=behavior)
    if has_local_program:
        return PortAnswer()
    if not running:
        return PortAnswer("it has no running container")
    # A behavior's `probes` speak for a server, and on the host's network, another process may listen.
    may_have_server = pod["spec"].get("hostNetwork") or any(behavior.probes for behavior in behaviors)
    if not may_have_server and not any(may_listen(each.record) for each in running):
        return PortAnswer("it runs only commands that listen on no port")
    is_fully_described = all(each.behavior is not None and each.behavior.http for each in running)
    is_undeclared = _declares_only_other_ports(pod, port)
    if is_fully_described and is_undeclared and not _is_probed(pod, port):
        return PortAnswer("it does not declare that port, and no http entry describes it")
    return PortAnswer(is_undeclared=is_undeclared)


def may_listen(record: AttemptRecord) -> bool:
    """Return whether an attempt might open a port. Neither `pause` nor any command of the simulated shell does."""
    has_stand_in = record.local_rule is not None or has_script(record.behavior)
    return bool(record.obstacle) or has_stand_in or record.may_have_server


def _declares_only_other_ports(pod: JsonObject, port: int) -> bool:
    """Return whether a pod declares some ports, but not this TCP port."""
    declared = [entry for spec in _list_possible_servers(pod) for entry in spec.get("ports") or ()]
    is_declared = any(entry["containerPort"] == port and entry.get("protocol", "TCP") == "TCP" for entry in declared)
    return bool(declared) and not is_declared


def _is_probed(pod: JsonObject, port: int) -> bool:
    return any(
        find_handler_port(spec, spec.get(f"{kind}Probe") or {}) == port
        for spec in _list_possible_servers(pod)
        for kind in get_args(ProbeKind)
    )


def _list_possible_servers(pod: JsonObject) -> list[JsonObject]:
    return [spec for spec, kind in iter_containers(pod) if kind != "init"]


def decide_probe_result(probe: JsonObject, host: str, port: int, answer: PortAnswer) -> ProbeResult | None:
    """Return the result of a network probe that gets `answer`, or None if it must be assumed."""
    request = probe.get("httpGet") or {}
    path = "/" + request.get("path", "").removeprefix("/")
    scheme = request.get("scheme", "HTTP").lower()
    if answer.refusal is not None:
        address = f"{host}:{port}"
        output = f"dial tcp {address}: connect: connection refused"
        if request:
            output = f'Get "{scheme}://{address}{path}": {output}'
        elif "grpc" in probe:
            seconds = probe.get("timeoutSeconds") or 1
            output = f'timeout: failed to connect service "{address}" within {seconds}s: context deadline exceeded'
        return ProbeResult(success=False, output=output)
    if answer.behavior is None or "grpc" in probe or scheme != "http":
        return None
    if not request:
        return PROBE_SUCCESS
    # A test that describes only the paths which its client requests must not fail the pod's probes with 404.
    entry = answer.behavior.find_http_entry(port, path)
    if entry is None:
        return None
    source = f"from an http entry of {answer.behavior.display_name}"
    return ProbeResult(entry.status < 400, f"HTTP probe failed with statuscode: {entry.status} ({source})")
