"""Run the start checks of a pod in the order of a real start, and sort their findings."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.interface import NodeContext, StartProblems
from kube32_sim.kubelet.linux.start_checks import cache_keys, inputs, sandbox
from kube32_sim.kubelet.linux.start_checks.container import ContainerInputs, check_container
from kube32_sim.kubelet.linux.start_checks.devices import check_resource_claims
from kube32_sim.kubelet.linux.start_checks.findings import Assumption, Finding
from kube32_sim.kubelet.linux.start_checks.host_paths import list_created_paths
from kube32_sim.kubelet.linux.start_checks.volume_plugins import check_volume
from kube32_sim.kubelet.linux.start_checks.volumes import (
    check_attached,
    check_mounts,
    check_service_account,
    check_volumes,
    list_attachable_volumes,
    list_used_volumes,
)
from kube32_sim.kubelet.pods.environment import check_environment
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.runtime.interface import is_wasm_container, iter_containers
from kube32_sim.kubelet.runtime.pod_data import PodData
from kube32_sim.kubelet.runtime.program import StartFailure
from kube32_sim.kubelet.state.pod import PodLifecycleEvent
from kube32_sim.kubelet.state.rejection import FAILED_SANDBOX, Rejection

# The start checks count the environment variables of Services only in a cluster with at least this many Services.
# Listing them for each pod is slow, and with fewer, they stay far below Linux's limit on an environment's size.
MANY_SERVICES = 500


@dataclass(slots=True)
class _Report:
    """The findings so far. The attributes are those of `StartProblems`."""

    pod_error: Rejection | None = None
    config_errors: list[Rejection] = field(default_factory=list)
    failures: dict[str, StartFailure] = field(default_factory=dict)
    assumptions: dict[str, list[str]] = field(default_factory=dict)
    warnings: list[PodLifecycleEvent] = field(default_factory=list)

    def add(self, container: str, findings: Iterable[Finding]) -> None:
        """Add the findings of one step up to its first failure, which makes the step's assumptions irrelevant."""
        clauses = []
        for finding in findings:
            if isinstance(finding, Assumption):
                clauses.append(finding.clause)
            elif isinstance(finding, PodLifecycleEvent):
                self.warnings.append(finding)
            else:
                self._add_failure(container, finding)
                return
        if clauses:
            self.assumptions.setdefault(container, []).extend(clauses)

    def _add_failure(self, container: str, failure: Rejection | StartFailure) -> None:
        if isinstance(failure, StartFailure):
            self.failures[container] = failure
        elif failure.container:
            self.config_errors.append(failure)
        else:
            self.pod_error = self.pod_error or failure


async def check_start(worker: PodWorker, context: NodeContext) -> StartProblems:
    """Return the first problem with a pod's volumes, devices or sandbox, or else the problems of its containers."""
    pod = worker.pod
    state = worker.entry.state
    node = context.status.node or {"metadata": {}}
    # A preview also runs the Windows nodes of a real cluster on this kubelet, and Linux's rules do not apply to those.
    is_linux = (node["metadata"].get("labels") or {}).get("kubernetes.io/os") != "windows"
    report = _Report()
    if state is None or state.blocked is not None:
        volumes = list_used_volumes(pod["spec"])
        if context.rules.waits_for_volumes:
            report.pod_error = await _check_awaited_objects(worker, context, has_volumes=bool(volumes))
        if is_linux and report.pod_error is None:
            await _check_pod(pod, node, volumes, context, report)
        if error := report.pod_error or _find_sandbox_fault(worker, context.clock.now()):
            return StartProblems(pod_error=error)
    report.config_errors += await check_environment(worker.runtime, pod)
    if is_linux:
        await _check_containers(worker, pod, node, report)
    # A preview's kubelets run with `reports_progress` off. A preview shows no container logs, so if a failure has no
    # message for the pod's status, use its log as the message.
    if not context.rules.reports_progress:
        for name, failure in report.failures.items():
            report.failures[name] = failure._replace(message=failure.message or failure.log.strip())
    return StartProblems(
        config_errors=tuple(report.config_errors),
        failures=report.failures,
        assumptions=report.assumptions,
        warnings=tuple(report.warnings),
    )


async def _check_awaited_objects(worker: PodWorker, context: NodeContext, *, has_volumes: bool) -> Rejection | None:
    pod = worker.pod
    client = context.client
    if has_volumes:
        if error := await check_volumes(worker.runtime, pod):
            return error
        # Look the volumes up again, because a claim may have been bound since the last time.
        volumes = worker.entry.volumes = await list_attachable_volumes(client, pod)
        node = context.status.node
        if error := check_attached(volumes, node) or await check_mounts(client, pod, node):
            return error
    if error := await check_service_account(client, pod):
        return error
    return await check_resource_claims(client, pod) if "resourceClaims" in pod["spec"] else None


async def _check_pod(
    pod: JsonObject, node: JsonObject, volumes: Collection[JsonObject], context: NodeContext, report: _Report
) -> None:
    """Check a pod's volumes and its sandbox. Their assumptions are reported for its first container."""
    client = context.client
    first = pod["spec"]["containers"][0]["name"]
    context.state.host_paths.update(list_created_paths(volumes))
    for volume in volumes:
        volume_inputs = await inputs.read_volume(client, pod, volume)
        report.add(first, check_volume(pod, node, volume_inputs, context.state.host_paths))
    runtime_class = await inputs.read_runtime_class(client, pod) if "runtimeClassName" in pod["spec"] else None
    report.add(first, sandbox.check_sandbox(pod, node, runtime_class))
    if "imagePullSecrets" in pod["spec"]:
        report.add(first, sandbox.check_pull_secrets(await inputs.list_missing_pull_secrets(client, pod)))


def _find_sandbox_fault(worker: PodWorker, now: float) -> Rejection | None:
    """Return a rejection while a ContainerBehavior keeps the pod's sandbox from being created."""
    since = now if worker.entry.state is None else worker.entry.state.started
    for spec, _ in iter_containers(worker.pod) if worker.runtime.shared.behaviors else ():
        if fault := worker.runtime.find_setup_fault(spec["name"], FAILED_SANDBOX, 0, since, now):
            return replace(sandbox.build_sandbox_rejection(fault.message), until=fault.until)
    return None


async def _check_containers(worker: PodWorker, pod: JsonObject, node: JsonObject, report: _Report) -> None:
    runtime = worker.runtime
    sources = await inputs.read_mounted_sources(runtime.client, pod)
    services = runtime.shared.count_services()
    has_many_services = services >= MANY_SERVICES
    versions = [source and source["metadata"]["resourceVersion"] for source in sources.values()]
    variables = list((runtime.record.environment_sources or {}).items())
    keys: list[int] = []
    for key in cache_keys.iter_keys(pod, (versions, variables, services if has_many_services else 0)):
        if key in runtime.shared.faultless_specs:
            runtime.shared.add_faultless_specs(keys)
            return
        keys.append(key)
    skipped = {error.container for error in report.config_errors}
    if (state := worker.entry.state) is not None:
        # Skip the ephemeral containers that have already started. They never restart, so it no longer matters whether
        # they could start now, for example after their target container has exited.
        skipped.update(each.name for each in state.ephemeral_containers if each.running or each.terminated)
    is_faultless = not skipped
    for spec, _ in iter_containers(pod):
        name = spec["name"]
        if name in skipped or is_wasm_container(pod, spec):
            is_faultless = False
            continue
        environment = await PodData(runtime).read_environment(spec, with_services=has_many_services)
        container = ContainerInputs(pod, spec, node, environment, sources)
        # The cache key leaves out any behavior that a test has set for the container (its `description`), which can
        # suppress findings. Check without it first, so that a cached pass also holds for pods that have none.
        if any(True for _ in check_container(container)):
            is_faultless = False
            report.add(name, check_container(container._replace(description=runtime.get_description(name))))
        is_faultless &= cache_keys.is_cacheable(spec)
    if is_faultless:
        runtime.shared.add_faultless_specs(keys)
