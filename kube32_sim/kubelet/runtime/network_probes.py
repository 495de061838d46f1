"""Answer the HTTP, TCP and gRPC probes that are certain to fail, without sending them. All functions are pure."""

from collections.abc import Iterable

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime.interface import ProbeResult, find_handler_port
from kube32_sim.kubelet.runtime.records import AttemptRecord
from kube32_sim.kubelet.runtime.sources import has_script


def may_listen(record: AttemptRecord) -> bool:
    """Return whether an attempt might open a port. Neither `pause` nor any command of the simulated shell does."""
    return bool(record.obstacle) or record.local_rule is not None or has_script(record.behavior)


def find_probe_failure(
    pod: JsonObject, spec: JsonObject, probe: JsonObject, pod_ip: str, running: Iterable[AttemptRecord]
) -> ProbeResult | None:
    """Return the result of a container's network probe if it must fail, or None if a real one might succeed.

    `running` has the attempts of all of the pod's containers, because any of them can answer at the pod's address.
    """
    action = probe.get("httpGet") or probe.get("tcpSocket") or probe.get("grpc") or {}
    port = find_handler_port(spec, probe) or action.get("port")
    if isinstance(port, str):  # The container declares no port of this name.
        return ProbeResult(success=False, output=f'strconv.Atoi: parsing "{port}": invalid syntax', errored=True)
    if pod["spec"].get("hostNetwork") or action.get("host") not in (None, "", pod_ip) or any(map(may_listen, running)):
        return None
    address = f"{pod_ip}:{port}"
    output = f"dial tcp {address}: connect: connection refused"
    if "httpGet" in probe:
        path = action.get("path", "").removeprefix("/")
        output = f'Get "{action.get("scheme", "HTTP").lower()}://{address}/{path}": {output}'
    elif "grpc" in probe:
        seconds = probe.get("timeoutSeconds") or 1
        output = f'timeout: failed to connect service "{address}" within {seconds}s: context deadline exceeded'
    return ProbeResult(success=False, output=output)
