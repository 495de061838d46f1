"""Check that the kubelet and containerd can create a pod's sandbox. All functions are pure."""

import re
from collections.abc import Iterator, Sequence

from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.quantity import is_quantity, parse_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.validation.security import SAFE_SYSCTLS
from kube32_sim.apis.core.pod.validation.spec import MAX_HOSTNAME_LENGTH, MAX_NAMESERVERS, MAX_SEARCH_PATHS
from kube32_sim.kubelet.linux.start_checks import cgroups, security
from kube32_sim.kubelet.linux.start_checks.findings import Assumption, Finding
from kube32_sim.kubelet.linux.start_checks.paths import MAX_NAME_BYTES
from kube32_sim.kubelet.runtime import network_files
from kube32_sim.kubelet.runtime.interface import is_wasm_container
from kube32_sim.kubelet.runtime.program import RUNC_ERROR_PREFIX
from kube32_sim.kubelet.state.pod import PodLifecycleEvent
from kube32_sim.kubelet.state.rejection import FAILED_SANDBOX, Rejection

_MIN_BANDWIDTH = 10**3
_MAX_BANDWIDTH = 10**15
_MAX_PORT = 65535
_PORT_SYSCTLS = (
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
)


def build_sandbox_rejection(problem: str) -> Rejection:
    return Rejection(FAILED_SANDBOX, f"Failed to create pod sandbox: {problem}")


def check_sandbox(pod: JsonObject, node: JsonObject, runtime_class: JsonObject | None) -> Iterator[Finding]:
    """Check a pod's names, runtime, network, user, limits and sysctls."""
    spec = pod["spec"]
    if problem := _check_names(pod):
        yield build_sandbox_rejection(problem)
    if problem := _check_bandwidth(pod) or _check_security_context(spec) or _check_pause_container(pod):
        yield build_sandbox_rejection(f"rpc error: code = Unknown desc = {problem}")
    if spec.get("runtimeClassName") or spec.get("hostUsers") is False:
        yield from _check_runtime(spec, node, runtime_class)
    if "dnsConfig" in spec:
        yield from _check_resolver(pod)


def check_pull_secrets(missing: Sequence[str]) -> Iterator[Finding]:
    if missing:
        problem = f"Unable to retrieve some image pull secrets ({', '.join(missing)})"
        message = f"{problem}; attempting to pull the image may not succeed."
        yield PodLifecycleEvent("Warning", "FailedToRetrieveImagePullSecret", message)


def _check_names(pod: JsonObject) -> str:
    if pod["spec"].get("setHostnameAsFQDN") and not pod["spec"].get("hostNetwork"):
        hostname = network_files.get_hostname(pod)
        if len(hostname) > MAX_HOSTNAME_LENGTH:
            return (
                f"failed to construct FQDN from pod hostname and cluster domain, FQDN {hostname} is too long "
                f"({MAX_HOSTNAME_LENGTH} characters is the max, {len(hostname)} characters requested)"
            )
    metadata = pod["metadata"]
    directory = f"{metadata['namespace']}_{metadata['name']}_{metadata['uid']}"
    return f"mkdir /var/log/pods/{directory}: file name too long" if len(directory) > MAX_NAME_BYTES else ""


def _check_bandwidth(pod: JsonObject) -> str:
    annotations = get_annotations(pod)
    for key in ("kubernetes.io/ingress-bandwidth", "kubernetes.io/egress-bandwidth"):
        text = annotations.get(key)
        if text is None or pod["spec"].get("hostNetwork"):
            continue
        prefix = "failed to setup network for sandbox: reading pod bandwidth annotations"
        if not is_quantity(text):
            return f'{prefix}: unable to parse quantity "{text}"'
        if parse_value(text) < _MIN_BANDWIDTH:
            return f"{prefix}: resource is unreasonably small (< 1kbit)"
        if parse_value(text) > _MAX_BANDWIDTH:
            return f"{prefix}: resource is unreasonably large (> 1Pbit)"
    return ""


def _check_security_context(spec: JsonObject) -> str:
    context = spec.get("securityContext")
    if not context:
        return ""
    # The kubelet fills in the image's user for a container, but not for the sandbox.
    if context.get("runAsGroup") is not None and context.get("runAsUser") is None:
        return (
            "failed to generate sandbox container spec options: failed to generate user string: "
            f'user group "{context["runAsGroup"]}" is specified without user'
        )
    problem = security.check_selinux_level(context)
    return problem and f"failed to generate sandbox container spec: {problem}"


def _check_pause_container(pod: JsonObject) -> str:
    """Return why runc cannot start the container that holds a pod's namespaces, or ""."""
    spec = pod["spec"]
    context = spec.get("securityContext") or {}
    problem = cgroups.check_limits(
        memory=cgroups.compute_pod_limit(spec, "memory"), cpus=cgroups.compute_pod_limit(spec, "cpu")
    )
    if problem and is_wasm_container(pod, spec["containers"][0]):
        return ""  # A WebAssembly module needs no runc, and its limits are often a few kilobytes.
    problem = problem or security.check_mapped_ids(spec, context) or _check_sysctls(context.get("sysctls") or ())
    return problem and RUNC_ERROR_PREFIX + problem


def _check_sysctls(sysctls: Sequence[JsonObject]) -> str:
    for sysctl in sysctls:
        name = sysctl["name"].replace("/", ".")
        if name in SAFE_SYSCTLS and not _is_valid_sysctl(name, sysctl.get("value") or ""):
            return f"error during container init: write /proc/sys/{name.replace('.', '/')}: invalid argument"
    return ""


def _is_valid_sysctl(name: str, value: str) -> bool:
    """Return whether Linux may accept a value for one of the safe sysctls, all of which take integers."""
    if name == "net.ipv4.ip_local_reserved_ports":
        words = re.sub("[,-]", " ", value).split()
    else:
        # Linux ignores whatever follows the last integer that it needs.
        words = value.split()[: 2 if name.endswith("_range") else 3 if name.endswith("mem") else 1]
    if not all(re.fullmatch(r"-?([0-9]{1,20}|0[xX][0-9a-fA-F]+)", word) for word in words):
        return False
    numbers = [int(word) for word in words if not word.lstrip("-").startswith("0")]
    if name == "net.ipv4.ip_local_port_range" and numbers != sorted(numbers):
        return False
    return name not in _PORT_SYSCTLS or all(0 <= number <= _MAX_PORT for number in numbers)


def _check_runtime(spec: JsonObject, node: JsonObject, runtime_class: JsonObject | None) -> Iterator[Finding]:
    handlers = {entry.get("name", ""): entry for entry in get_nested(node, "status.runtimeHandlers") or ()}
    handler = (runtime_class or {}).get("handler", "")
    if spec.get("runtimeClassName") and runtime_class is None:
        yield build_sandbox_rejection(f'runtimeclass.node.k8s.io "{spec["runtimeClassName"]}" not found')
    elif handler not in ("", "runc", *handlers):
        yield Assumption(f'the node has the handler "{handler}" of the RuntimeClass {spec["runtimeClassName"]}')
    if spec.get("hostUsers") is False and not get_nested(handlers.get(handler), "features.userNamespaces"):
        yield Assumption("the node supports user namespaces (hostUsers: false)")


def _check_resolver(pod: JsonObject) -> Iterator[Finding]:
    resolver = network_files.build_resolver(pod)
    if resolver is None:
        return
    for subject, entries, noun, values, limit in (
        ("Nameserver", "nameservers", "nameserver", resolver.servers, MAX_NAMESERVERS),
        ("Search Line", "search paths", "search", resolver.searches, MAX_SEARCH_PATHS),
    ):
        if len(values) > limit:
            applied = f"the applied {noun} line is: {' '.join(values[:limit])}"
            message = f"{subject} limits were exceeded, some {entries} have been omitted, {applied}"
            yield PodLifecycleEvent("Warning", "DNSConfigForming", message)
