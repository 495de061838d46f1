"""Tell the user what is not simulated in one pod, through Events and warnings."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import inf

from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.quantity import is_quantity, parse_value
from kube32_sim.apis.core.pod.state import is_sidecar
from kube32_sim.apis.sim.annotations import MEMORY_USAGE
from kube32_sim.apis.sim.container_behaviors import AttemptBehavior, ContainerBehavior
from kube32_sim.kubelet.runtime import commands, sources, unsimulated
from kube32_sim.kubelet.runtime.cached_pod import CachedPod
from kube32_sim.kubelet.runtime.interface import RuntimeFeatures, is_wasm_container
from kube32_sim.kubelet.runtime.records import AttemptRecord, PodRecord


@dataclass(slots=True)
class PodNotices:
    """The notices about one revision of a pod. Those that have been given are in `record`.

    Attributes:
        consult_behavior: Takes a container's name.
        send_warning: Takes a warning's subject and text.
    """

    pod_name: str
    cached: CachedPod
    record: PodRecord
    features: RuntimeFeatures
    consult_behavior: Callable[[str], ContainerBehavior | None]
    send_warning: Callable[[str, str], None]

    def warn(self, text: str) -> None:
        """Tell the user about a limit of the simulation that affects the pod, without an Event."""
        self.send_warning(f"pod/{self.pod_name}", text)

    def add(self, name: str, subject: str, notice: unsimulated.Notice) -> None:
        """Tell the user what is assumed about a container, once for each subject, such as "preStop hook".

        The Event is recorded in the pod's next sync.
        """
        is_new = (name, subject) not in self.record.notices
        self.record.notices[name, subject] = str(notice)
        if is_new:
            self.warn(unsimulated.format_message(name, notice))
            # A board normally records only kube32's own Events. A local program really runs, so its user expects its
            # probes and Services to work, and must be told on any node if they do not.
            attempt = self.record.attempts.get(name)
            if self.features.reports_assumptions or (attempt is not None and attempt.local_rule is not None):
                self.record.new_notices += (unsimulated.format_message(name, notice.text),)

    def pop(self) -> tuple[str, ...]:
        """Return the messages for the NotSimulated Events that the kubelet has not recorded yet."""
        notices = self.record.new_notices
        self.record.new_notices = ()
        return notices

    def report_assumed_success(self, name: str, subject: str, command: Sequence[str], obstacle: str) -> None:
        self.add(name, subject, unsimulated.format_exec_notice(subject, command, obstacle))

    def report_skipped_command(self, record: AttemptRecord, run: AttemptBehavior) -> None:
        """Tell the user about a command that is not run, unless it is a server that keeps running, as servers do."""
        pod = self.cached.peek_object()
        spec, kind = self.cached.find_container(record.attempt.name)
        if record.exit is not None:
            outcome = unsimulated.FAILURE
        else:
            duration = unsimulated.get_assumed_duration(pod, spec, kind)
            is_awaited = duration < inf or (unsimulated.is_task(pod, spec, kind) and self.features.reports_assumptions)
            # A command such as `nc -l` is given up at its start, and so is like any other server that is not run.
            has_run = (
                record.lacks_history or sources.has_script(record.behavior) or not commands.runs_network_client(spec)
            )
            is_news = (record.given_up_at is not None and has_run) or (is_awaited and not record.lacks_history)
            if not is_news or sources.is_end_described(pod, kind, run):
                return
            outcome = unsimulated.describe_assumed_duration(duration)
        self.add(spec["name"], unsimulated.COMMAND, unsimulated.format_command_notice(spec, record, outcome))

    def warn_about_memory_limits(self) -> None:
        """Warn if a real Linux node would kill the pod's containers, because the simulator enforces no limits."""
        pod = self.cached.peek_object()
        specs = (*pod["spec"]["containers"], *filter(is_sidecar, pod["spec"].get("initContainers") or ()))
        limits = []
        for spec in specs:
            text = get_nested(spec, "resources.limits.memory")
            if text and is_quantity(text) and not is_wasm_container(pod, spec) and (limit := parse_value(text)):
                limits.append(limit)
                behavior = self.consult_behavior(spec["name"])
                if behavior is not None and parse_value(behavior.usage.get("memory", "0")) > limit:
                    self.warn(
                        f'container "{spec["name"]}" uses {behavior.usage["memory"]} of memory, but its limit of '
                        f"{text} is not enforced; to end it, give the behavior the reason OOMKilled"
                    )
        usage = get_annotations(pod).get(MEMORY_USAGE) if len(limits) == len(specs) else None
        if usage and is_quantity(usage) and parse_value(usage) > sum(limits):
            self.warn(
                f"the memory usage of {usage} exceeds the pod's limits, which are not enforced; "
                "use a ContainerBehavior with the reason OOMKilled"
            )
