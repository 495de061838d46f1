"""Explain a pod or another object from the journal, falling back to stored objects and Events."""

import difflib
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import filterfalse, islice

from kube32_controllers.common.scheduler import Scheduler
from kube32_controllers.common.util.daemons import get_pinned_node
from kube32_controllers.common.util.unbinding import is_daemon_pod

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import AuthorizationAttributes
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.group_resources import DEVICES, EVENTS, NODES, PODS
from kube32_sim.apimachinery.meta import get_name, get_namespaced_name, get_nested
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.apimachinery.output.terminal import MAX_COMPARED_NAMES, pluralize
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import User
from kube32_sim.apimachinery.util.causes import ObjectRef
from kube32_sim.apis import kube32
from kube32_sim.apis.core.node_state import has_simulated_kubelet
from kube32_sim.apis.core.pod.state import SCHEDULER_NAMES, is_ready, is_terminating
from kube32_sim.apis.kube32.devices import get_device_name
from kube32_sim.apis.kube32.strategy import is_rollout_active
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.features.boards.hardware_reports import describe_hardware_mistakes
from kube32_sim.features.boards.hints import describe_memory_needs
from kube32_sim.features.why import claims, cron_runs, firmware, objects, past_failures, services, workloads
from kube32_sim.features.why.causal_chain import CausalLink, build_causal_chain, collapse_history
from kube32_sim.features.why.diagnosis import (
    PodDiagnoser,
    Problem,
    describe_finalizer_wait,
    describe_unmatched_selector,
    get_scheduling_message,
    reports_first_container_ready,
)
from kube32_sim.features.why.hardware import HardwareExplainer
from kube32_sim.features.why.hints import PodAdvisor
from kube32_sim.features.why.inferred_links import derive_links_from_events, derive_links_from_pod, merge_chains
from kube32_sim.features.why.journal import CREATED, Journal
from kube32_sim.features.why.journal_index import RESOURCE_BY_KIND, JournalIndex
from kube32_sim.features.why.missing_modules import describe_missing_modules
from kube32_sim.features.why.priority import describe_priority
from kube32_sim.features.why.reported_status import describe_node_mistakes
from kube32_sim.features.why.serialization import serialize_link, serialize_pod, serialize_ref, summarize_pod
from kube32_sim.features.why.shortages import describe_shortages
from kube32_sim.features.why.unknown_nodes import describe_missing_ready_report, describe_unreachable_pods
from kube32_sim.features.why.upcoming import Forecast
from kube32_sim.kubelet.runtime.explain import explain_containers
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.options import ServeOptions, get_firmware
from kube32_sim.storage.objects import StoredObject

MAX_NODES = 200  # nodes listed for a pending pod
MAX_SUGGESTIONS = 3  # for "did you mean"
_FITS = "fits now; the pod is waiting for the next scheduling attempt"


class Explainer:
    """Builds the status of an Explanation from what a user may see. `scheduler` is None if scheduling is disabled."""

    def __init__(
        self,
        registry: Registry,
        journal: Journal,
        scheduler: Scheduler | None,
        runtime: ContainerRuntime,
        *,
        forecast: Forecast | None,
        commands: Commands,
        options: ServeOptions,
    ) -> None:
        self._advisor = PodAdvisor(registry, options, scheduler, forecast, commands)
        self._commands = commands
        self._firmware = get_firmware(options.firmware)
        self._forecast = forecast
        self._traits = options.traits
        self._runtime = runtime
        self._registry = registry
        self._journal = journal
        self._scheduler = scheduler

    def explain_object(self, user: User, target: ObjectRef) -> JsonObject:
        """Return the status fields for a workload, Service, node, Device or FirmwareRollout."""
        store = self._registry.store
        resource = RESOURCE_BY_KIND[target.kind]
        index = JournalIndex(self._journal)
        stored = store.get(resource, f"{target.namespace}/{target.name}" if target.namespace else target.name)
        if stored is not None and target.uid not in ("", stored.uid):
            stored = None
        uids = [item.entry.uid for item in index.list_by_name(resource, target.namespace, target.name)]
        if stored is not None:
            uids.append(stored.uid)
        uid = next((uid for uid in reversed(uids) if target.uid in ("", uid)), "")
        if not uid:
            raise self._build_not_found_error(user, target)

        links = build_causal_chain(index, uid)
        status: JsonObject = {
            "object": serialize_ref(target._replace(uid=uid), with_kind=True),
            "summary": "deleted" if stored is None else objects.summarize(store, target.kind, stored.get_object()),
            "causes": [serialize_link(link) for link in (collapse_history(links) if target.kind == "Node" else links)],
            "notes": self._build_notices(),
        }
        if not any(item.entry.action == CREATED for item in index.list_by_uid(uid)):
            status["notes"].append(f"recorded history starts at {format_rfc3339(self._journal.complete_since)}")
        if stored is not None and target.kind == firmware.KIND:
            self._add_rollout_problems(status, user, stored)
        elif stored is not None:
            self._add_problems(status, user, target, stored)
        return {name: value for name, value in status.items() if value}

    def _add_rollout_problems(self, status: JsonObject, user: User, stored: StoredObject) -> None:
        """Add which board a FirmwareRollout waits for, for what and until when, or why it has failed."""
        rollout = stored.get_object()
        status["problems"] = list(objects.describe_missing_controller(self._registry, stored.group_resource, rollout))
        if holder := describe_finalizer_wait(rollout):
            status["problems"].append(f"being deleted: {holder}")
        name = get_nested(rollout, "status.node")
        # The message is all that a rollout says while it waits for a node to forget an earlier failure.
        is_between_nodes = not name and is_rollout_active(rollout)
        is_message_needed = is_between_nodes or firmware.has_failed(rollout) or firmware.is_held(rollout)
        if is_message_needed and (message := get_nested(rollout, "status.message")):
            status["problems"].append(message)
        node = None
        if name and not self._may_list(user, "nodes"):
            status["notes"].append(f"the state of node {name} requires permission to list nodes")
        elif (named := self._registry.store.get(NODES, name or "")) and firmware.has_told_node(
            rollout, named.get_object()
        ):
            node = named.get_object()
            status["problems"] += firmware.describe_wait(rollout, node)
        if self._forecast is not None:
            status["upcoming"] = self._forecast.describe_rollout(rollout)
        if hint := firmware.find_hint(rollout, node, self._commands):
            status["hints"] = [hint]

    def _add_problems(self, status: JsonObject, user: User, target: ObjectRef, stored: StoredObject) -> None:
        """Add what is wrong with an object, using only the pods, Events and nodes that the user may list."""
        store = self._registry.store
        if target.kind == "Node":
            status["problems"] = describe_node_mistakes(self._registry, stored.get_object())
            status["problems"] += self._describe_node_hardware(user, stored.get_object())
        else:
            status["problems"] = self._registry.report_problems.describe(stored.get_object())
        status["problems"] += objects.describe_missing_controller(
            self._registry, stored.group_resource, stored.get_object()
        )
        if holder := describe_finalizer_wait(stored.get_object()):
            status["problems"].insert(0, f"being deleted: {holder}")
        owners = [stored]
        dependents = objects.list_dependents(store, stored)
        if target.kind == "CronJob":
            owners, older = cron_runs.split_runs(store, stored)
            dependents = owners
            if self._may_list(user, "jobs", target.namespace, "batch"):
                status["notes"] += cron_runs.describe_earlier_failures(older)
        if self._may_list(user, "pods", target.namespace):
            pods = self._list_present_pods(status, target.kind, owners)
            if target.kind == "Service":
                status["problems"] += self._describe_service(user, stored.get_object(), pods)
            elif target.kind == "Device" and not any(map(is_ready, pods)):
                status["problems"] += self._describe_device(user, stored)
            elif target.kind == "Node":
                pods += objects.list_waiting_pods(store, target.name)
            elif target.kind in workloads.KINDS and (target.kind != "DaemonSet" or self._may_list(user, "nodes")):
                status["problems"] += workloads.describe_problems(
                    target.kind,
                    stored.get_object(),
                    pods,
                    store.list(NODES),
                    commands=self._commands,
                    traits=self._traits,
                    honors_constraints=self._scheduler is not None and self._scheduler.honors_node_constraints,
                )
            elif target.kind == "DaemonSet":
                status["notes"].append("the state of the rollout requires permission to list nodes")
            # These are the causes of the scheduler's messages, which the diagnosis quotes.
            status["problems"] += self._describe_claims(user, target.namespace, pods)
            status["problems"] += describe_missing_modules(pods, self._firmware)
            self._add_diagnosis(status, user, [pod for pod in pods if _may_have_problem_for(target.kind, pod)])
            if self._may_list(user, "nodes"):
                status["problems"] += self._describe_priorities(user, pods)
                if pod := next(filter(self._is_pending, pods), None):  # The other replicas lack the same.
                    status["problems"] += [
                        f"pod {get_name(pod)}: {line}" for line in self._describe_hardware(user, pod)
                    ]
                self._add_node_findings(status, pods)
        else:
            pods = []
            status["notes"].append("the state of the pods requires permission to list pods")
        self._add_forecast(status, user, target.kind, stored.get_object(), pods)
        status["problems"] += objects.describe_conditions(target.kind, stored.get_object())
        self._add_events(status, user, target, stored, dependents)
        status["hints"] = list(islice(self._iter_hints(status, user, target.kind, stored.get_object(), pods), 1))

    def _list_present_pods(self, status: JsonObject, kind: str, owners: Iterable[StoredObject]) -> list[JsonObject]:
        """Return the pods of some objects, apart from those whose failures are past. Add a note about the latter."""
        store = self._registry.store
        past = past_failures.PastFailures(store)
        present: list[JsonObject] = []
        earlier: list[JsonObject] = []
        for owner in owners:
            for pod in objects.list_pods(store, kind, owner):
                (earlier if past.includes_pod(pod) else present).append(pod)
        status["notes"] += past_failures.describe_past_pods(earlier)
        # The diagnosis shows the log of the first pod with each problem.
        return past_failures.sort_latest_first(present) if kind in ("Job", "CronJob") else present

    def _add_events(
        self,
        status: JsonObject,
        user: User,
        target: ObjectRef,
        stored: StoredObject,
        dependents: Iterable[StoredObject],
    ) -> None:
        """Add an object's warning Events as problems, or as notes if it has recovered since."""
        namespace = target.namespace or "default"
        if not self._may_list(user, "events", namespace):
            return
        # A ReplicaSet records why it cannot create a Deployment's pods. Node Events may lack the node's UID.
        uids = {item.uid for item in dependents if item.group_resource != PODS}
        events = [
            event.get_object()
            for event in self._registry.store.list(EVENTS, namespace)
            if event.get_field_value("involvedObject.uid") in uids or _is_event_about(event, target.kind, stored)
        ]
        is_past = partial(past_failures.is_past_event, target.kind, stored.get_object())
        status["problems"] += objects.describe_events(list(filterfalse(is_past, events)))
        status["notes"] += [f"earlier, {line}" for line in objects.describe_events(list(filter(is_past, events)))]

    def _create_hardware_explainer(self, user: User) -> HardwareExplainer | None:
        """Return an explainer for what the user may see, or None if the scheduler reads no hardware."""
        if self._scheduler is None or self._scheduler.cache.model.read_hardware is None:
            return None
        store = self._registry.store
        return HardwareExplainer(
            self._scheduler.cache,
            lambda name: stored.get_object() if (stored := store.get(NODES, name)) else None,
            may_name_pods=self._may_list(user, "pods"),
            may_name_claims=self._may_list(user, "persistentvolumeclaims"),
        )

    def _describe_hardware(self, user: User, pod: JsonObject) -> list[str]:
        """Describe the pins and the storage that a pending pod lacks. The user must be allowed to list nodes."""
        explainer = self._create_hardware_explainer(user)
        if explainer is None or self._scheduler is None:
            return []
        info = self._scheduler.cache.waiting.get(get_namespaced_name(pod))
        if info is None or info.nominated or not (info.claim or info.requirements.spec.peripherals):
            return []
        reasons = self._scheduler.explain_by_node(pod)
        return explainer.explain(info, reasons) if all(reasons.values()) else []

    def _describe_node_hardware(self, user: User, node: JsonObject) -> list[str]:
        explainer = self._create_hardware_explainer(user)
        if explainer is None:
            return []
        return [*describe_hardware_mistakes(node), *filter(None, [explainer.describe_oversubscription(get_name(node))])]

    def _describe_priorities(self, user: User, pods: Sequence[JsonObject]) -> list[str]:
        """Describe the priority of the first pending pod, preferring one that waits for its victims."""
        pending = (pod for pod in pods if not pod["spec"].get("nodeName"))
        pod = max(pending, key=lambda pod: "nominatedNodeName" in pod.get("status", ()), default=None)
        if pod is None or self._scheduler is None:
            return []
        lines = describe_priority(self._scheduler.algorithm, pod, may_name_pods=self._may_list(user, "pods"))
        return [f"pod {pod['metadata']['name']}: {line}" for line in lines]

    def _iter_hints(
        self, status: JsonObject, user: User, kind: str, obj: JsonObject, pods: Sequence[JsonObject]
    ) -> Iterator[str]:
        """Yield the hints for an object and its pods, the most pressing first. An explanation shows only one."""
        store = self._registry.store
        may_list_nodes = self._may_list(user, "nodes")
        if kind == "Node":
            yield from describe_missing_ready_report(obj, self._forecast, traits=self._traits)
        # The finalizers of the pods are more pressing, because their owner may only be waiting for them.
        if not any(map(describe_finalizer_wait, pods)):
            yield from objects.describe_finalizer_remedies(kind, [obj], self._commands)
        was_evicted = kind == "Pod" and any(cause.get("reason") == "Tainted" for cause in status["causes"])
        yield from self._advisor.iter_hints(pods, may_list_nodes=may_list_nodes, was_evicted=was_evicted)
        # A placeholder image causes no problem in the simulator, so it must not look like the explanation of one.
        if may_list_nodes and not status["problems"] and kind not in ("Node", "Service"):
            yield from objects.describe_container_images(store, pods)

    def _describe_service(self, user: User, service: JsonObject, pods: Sequence[JsonObject]) -> list[str]:
        """Return why a Service lacks ready endpoints. If it belongs to a Device, the Device says why it has no pod."""
        store = self._registry.store
        name = get_device_name(service)
        if pods or name is None:
            return services.describe_problems(store, service, pods)
        namespace = service["metadata"]["namespace"]
        if not self._may_list(user, "devices", namespace, kube32.GROUP):
            return [f"Device {name} has no driver pod, and may be idle; its phase requires permission to list devices"]
        device = store.get(DEVICES, f"{namespace}/{name}")
        if device is None:
            return [f"Device {name}, which this Service belongs to, no longer exists"]
        return self._describe_device(user, device)

    def _describe_device(self, user: User, device: StoredObject) -> list[str]:
        node = self._registry.store.get(NODES, get_nested(device.get_object(), "status.nodeName") or "")
        return services.describe_device(
            device.get_object(), node if self._may_list(user, "nodes") else None, self._commands
        )

    def _add_forecast(
        self, status: JsonObject, user: User, kind: str, obj: JsonObject, pods: Sequence[JsonObject]
    ) -> None:
        """Add what is due next for an object and its pods. Other nodes count only if the user may list them."""
        if self._forecast is None:
            return
        nodes = [obj] if kind == "Node" else self._forecast.list_nodes_of(pods if self._may_list(user, "nodes") else ())
        lines = self._forecast.describe(nodes=nodes, jobs=[obj] if kind == "Job" else [], pods=pods)
        status["upcoming"] = lines[: objects.MAX_PROBLEMS]
        status["notes"] += self._forecast.explain_failures(nodes, self._commands)

    def _add_diagnosis(self, status: JsonObject, user: User, pods: Sequence[JsonObject]) -> list[Problem]:
        """Add the problems of some pods, with their logs, and return the problems."""
        diagnoser = PodDiagnoser(self._registry, self._runtime, user, self._explain_fit)
        problems = diagnoser.diagnose(pods)
        shown = problems[: objects.MAX_PROBLEMS]
        status["problems"] += [problem.message if "pod" in status else problem.describe() for problem in shown]
        if omitted := len(problems) - len(shown):
            status["problems"].append(f"and {pluralize(omitted, 'more problem')} with pods")
        status["logs"] = [
            {"pod": problem.pod, "container": problem.container, "lines": problem.log, "text": problem.raw_log}
            for problem in shown
            if problem.log
        ]
        if diagnoser.missing_permissions:
            status["notes"].append(
                f"details require permission to {' and '.join(sorted(diagnoser.missing_permissions))}"
            )
        return problems

    def _add_node_findings(self, status: JsonObject, pods: Sequence[JsonObject]) -> None:
        """Add what the nodes reveal about some pods. The user must be allowed to list nodes."""
        status["problems"] += describe_unreachable_pods(self._registry.store, pods, self._forecast)
        status["problems"] += describe_memory_needs(pods, self._firmware)

    def explain_pod(self, user: User, target: ObjectRef) -> JsonObject:
        """Return the status fields for a pod."""
        index = JournalIndex(self._journal)
        pod_ref, stored = self._find_pod(user, target, index)
        pod = stored.get_object() if stored is not None else None
        links, notices = self._build_links(pod_ref, pod, index)
        may_list = self._may_list(user, "nodes")
        nodes, omitted = self._evaluate_nodes(pod) if pod is not None and may_list else ([], 0)
        status: JsonObject = {
            "pod": serialize_pod(pod_ref, pod),
            "summary": summarize_pod(pod, links),
            "causes": [serialize_link(link) for link in links],
        }
        if nodes:
            status["nodes"] = nodes
        if omitted:
            status["nodesLeftOut"] = omitted
        notices += self._build_notices()
        if not may_list and pod is not None and self._is_pending(pod):
            notices.append("per-node results require permission to list nodes")
        status["notes"] = notices
        status["problems"] = self._describe_scheduling_blocks(pod) if pod is not None else []
        if pod is not None and (pod["spec"].get("nodeName") or is_daemon_pod(pod) or is_terminating(pod)):
            problems = self._add_diagnosis(status, user, [pod])
            if problems and problems[0].reason and "deletionTimestamp" not in pod["metadata"]:
                status["summary"] += f" ({problems[0].reason})"
            # The problem of a container that failed for this reason already says what could not be run.
            explained = {
                problem.container for problem in problems if problem.exit and problem.exit[1] == "NotSimulated"
            }
            status["containers"] = [entry for entry in self._explain_containers(pod) if entry["name"] not in explained]
        elif pod is not None and may_list:
            mismatch = describe_unmatched_selector(pod["spec"], self._registry.store.list(NODES))
            status["problems"] += [mismatch] if mismatch else []
        if pod is not None:
            status["problems"] += self._describe_claims(user, target.namespace, [pod])
            status["problems"] += describe_missing_modules([pod], self._firmware)
        if pod is not None and may_list:
            if self._scheduler is not None:
                status["problems"] += self._describe_hardware(user, pod)
                status["problems"] += describe_shortages(self._scheduler.algorithm, get_namespaced_name(pod))
                may_name_pods = self._may_list(user, "pods")
                status["problems"] += describe_priority(self._scheduler.algorithm, pod, may_name_pods=may_name_pods)
            self._add_node_findings(status, [pod])
        if pod is not None:
            if not status["problems"] and self._is_unschedulable(pod, nodes):
                status["problems"].append(get_scheduling_message(pod))
            self._add_forecast(status, user, "Pod", pod, [pod])
            status["hints"] = list(islice(self._iter_hints(status, user, "Pod", pod, [pod]), 1))
        return {name: value for name, value in status.items() if value or name == "causes"}

    def _explain_containers(self, pod: JsonObject) -> list[JsonObject]:
        """Explain a pod's containers, unless something other than a simulated kubelet reports on them."""
        stored = self._registry.store.get(NODES, pod["spec"].get("nodeName", ""))
        if stored is None:
            return []
        node = stored.get_object()
        if not has_simulated_kubelet(node):
            return []
        return [explanation._asdict() for explanation in explain_containers(pod, self._runtime)]

    def _find_pod(self, user: User, target: ObjectRef, index: JournalIndex) -> tuple[ObjectRef, StoredObject | None]:
        """Return a pod's reference with its UID filled in, and the stored pod or None if it was deleted.

        Raises ApiError 404 if the pod is not found in the store, the journal or any Event.
        """
        stored = self._registry.store.get(PODS, f"{target.namespace}/{target.name}")
        if stored is not None and target.uid in ("", stored.uid):
            return target._replace(uid=stored.uid), stored
        journal_uids = [item.entry.uid for item in index.list_by_name(PODS, target.namespace, target.name)]
        event_uids = [item.get_field_value("involvedObject.uid") for item in self._list_events(target)]
        for uid in reversed([*event_uids, *journal_uids]):
            if uid and target.uid in ("", uid):
                return target._replace(uid=uid), None
        raise self._build_not_found_error(user, target, index.collect_pod_names(target.namespace))

    def _list_events(self, pod_ref: ObjectRef) -> list[StoredObject]:
        """Return the Events for a pod name, narrowed by UID if the reference has one."""
        events = self._registry.store.list(EVENTS, pod_ref.namespace)
        named = [event for event in events if event.get_field_value("involvedObject.name") == pod_ref.name]
        pod_events = (event for event in named if event.get_field_value("involvedObject.kind") == "Pod")
        return [
            event
            for event in pod_events
            if not pod_ref.uid or event.get_field_value("involvedObject.uid") in ("", pod_ref.uid)
        ]

    def _may_list(self, user: User, plural: str, namespace: str = "", group: str = "") -> bool:
        return self._registry.authorizer.decide(
            user, AuthorizationAttributes("list", group, "v1", plural, "", namespace)
        ).allowed

    def _build_not_found_error(self, user: User, target: ObjectRef, past_names: Iterable[str] = ()) -> errors.ApiError:
        """Build a 404 error that suggests another namespace, kind or name, among the objects that the user may list."""
        store = self._registry.store
        group, plural = resource = RESOURCE_BY_KIND[target.kind]
        names: list[str] = []
        if self._may_list(user, plural, target.namespace, group):
            names = sorted({*(stored.name for stored in store.list(resource, target.namespace)), *past_names})
        similar = [name for name in names if name.startswith(f"{target.name}-")]
        if len(names) <= MAX_COMPARED_NAMES:
            similar += [
                name for name in difflib.get_close_matches(target.name, names, MAX_SUGGESTIONS) if name not in similar
            ]
        everywhere = store.list(resource) if self._may_list(user, plural, group=group) else ()
        namespaces = sorted({item.namespace for item in everywhere if item.name == target.name})
        error = errors.not_found(group, plural, target.name)
        location = f"namespace {target.namespace}" if target.namespace else "the cluster"
        error.message += f" in {location} or in the recorded history"
        if target.uid:
            error.message += f" (UID {target.uid})"
        elif namespaces:
            error.message += f"; a {target.kind.lower()} with this name exists in namespace {namespaces[0]}"
        elif namesakes := self._list_namesakes(user, target):
            error.message += f"; did you mean {' or '.join(namesakes)}?"
        elif similar:
            error.message += f"; did you mean {' or '.join(similar[:MAX_SUGGESTIONS])}?"
        return error

    def _list_namesakes(self, user: User, target: ObjectRef) -> list[str]:
        """Return `KIND/NAME` for each workload, Service or node of another kind that has the target's name."""
        namesakes = []
        for kind in objects.KINDS:
            group, plural = RESOURCE_BY_KIND[kind]
            namespace = "" if kind in objects.CLUSTER_SCOPED_KINDS else target.namespace or "default"
            stored = self._registry.store.get((group, plural), f"{namespace}/{target.name}".removeprefix("/"))
            if stored is not None and kind != target.kind and self._may_list(user, plural, namespace, group):
                namesakes.append(f"{kind.lower()}/{target.name}")
        return namesakes

    def _build_links(
        self, pod_ref: ObjectRef, pod: JsonObject | None, index: JournalIndex
    ) -> tuple[list[CausalLink], list[str]]:
        # The journal omits status writes, so nothing links a pod that its kubelet ended to the node's fault.
        is_disrupted = get_nested(pod, "status.reason") in ("Evicted", "Terminated", "NodeShutdown")
        links = build_causal_chain(index, pod_ref.uid, index.list_node_disruptions(pod_ref.uid) if is_disrupted else ())
        creation = next((item for item in index.list_by_uid(pod_ref.uid) if item.entry.action == CREATED), None)
        if creation is not None:
            cause = creation.entry.cause
            since = format_rfc3339(self._journal.complete_since)
            if cause is None or cause.trigger is None or index.find_causes(creation):
                return links, []
            owner = f"{cause.trigger.kind} {cause.trigger.name}"
            return links, [f"recorded history starts at {since}, after the change to {owner} that led to this pod"]
        event_links = list(
            derive_links_from_events((item.get_object() for item in self._list_events(pod_ref)), pod_ref)
        )
        scheduled = any(link.node for link in event_links) or any(
            link.node for link in links if link.about.uid == pod_ref.uid
        )
        pod_links = list(derive_links_from_pod(pod, scheduled)) if pod is not None else []
        since = format_rfc3339(self._journal.complete_since)
        notice = f"recorded history starts at {since}; earlier steps are inferred from the pod and its events"
        return merge_chains([*pod_links, *event_links], links), [notice]

    def _build_notices(self) -> list[str]:
        if self._registry.store.is_optimistic:
            return ["each replica records only its own writes; query the leader for the most complete history"]
        return []

    def _describe_scheduling_blocks(self, pod: JsonObject) -> list[str]:
        """Return why the built-in scheduler does not even try to find a node for a pod."""
        spec = pod["spec"]
        if spec.get("nodeName") or is_terminating(pod):
            return []
        lines = []
        gates = [gate.get("name", "") for gate in spec.get("schedulingGates") or ()]
        if gates and not self._is_pending(pod):
            lines.append(f"the pod is blocked by scheduling gates: {', '.join(gates)}")
        names = SCHEDULER_NAMES if self._scheduler is None else self._scheduler.cache.model.scheduler_names
        if spec.get("schedulerName", "") not in names and not self._is_pending(pod):
            lines.append(f"the pod is waiting for scheduler {spec['schedulerName']} (spec.schedulerName)")
        elif self._scheduler is None:
            lines.append("the scheduler is disabled (--controllers)")
        return lines

    def _is_unschedulable(self, pod: JsonObject, nodes: Sequence[JsonObject]) -> bool:
        """Return whether the scheduler has rejected a pod, and its present results, `nodes`, do not overrule that."""
        fits_now = any(node["reason"] == _FITS for node in nodes)
        return self._is_pending(pod) and bool(get_scheduling_message(pod)) and not fits_now

    def _describe_claims(self, user: User, namespace: str, pods: Sequence[JsonObject]) -> list[str]:
        """Describe the claims that the pods without a node wait for, as far as the user may see them."""
        store = self._registry.store
        waiting = [pod for pod in pods if not pod["spec"].get("nodeName")]
        lines = []
        if self._may_list(user, "events", namespace):
            lines += claims.describe_unbound_claims(store, namespace, waiting)
        if all(self._may_list(user, plural, group=group) for group, plural in claims.DEVICE_RESOURCES):
            lines += claims.describe_unallocated_claims(store, namespace, waiting)
        return lines

    def _is_pending(self, pod: JsonObject) -> bool:
        """Return whether the pod is waiting for the built-in scheduler."""
        return self._scheduler is not None and self._scheduler.handles(pod)

    def _explain_fit(self, pod: JsonObject, node: str) -> str:
        if self._scheduler is None or not self._is_pending(pod):
            return ""
        return self._scheduler.explain_by_node(pod, only=node).get(node, "")

    def _evaluate_nodes(self, pod: JsonObject) -> tuple[list[JsonObject], int]:
        """Return the per-node results for a pending pod, and the number of nodes omitted."""
        if self._scheduler is None or not self._is_pending(pod):
            return [], 0
        if is_daemon_pod(pod) and get_pinned_node(pod):  # Its diagnosis covers the only node that matters.
            return [], 0
        results = self._scheduler.explain_by_node(pod)
        listed = list(results.items())[:MAX_NODES]
        return [{"name": name, "reason": reason or _FITS} for name, reason in listed], len(results) - len(listed)


def _may_have_problem_for(kind: str, pod: JsonObject) -> bool:
    """Return whether a pod's problems belong in the explanation of an object of another kind."""
    if kind not in ("Node", "Service") or not is_ready(pod) or is_terminating(pod):
        return True
    if pod["status"].get("phase") != "Running":  # Its kubelet has misspelled the phase, or left it out.
        return True
    # A missing container status is the fault of the node's kubelet, and does not affect a Service. That a pod has
    # restarted and recovered affects a Service, and says nothing about the node.
    return reports_first_container_ready(pod) == (kind == "Service")


def _is_event_about(event: StoredObject, kind: str, stored: StoredObject) -> bool:
    return (
        event.get_field_value("involvedObject.kind") == kind
        and event.get_field_value("involvedObject.name") == stored.name
        and event.get_field_value("involvedObject.uid") in ("", stored.name, stored.uid)
    )
