"""Define each kind of warning that a preview gives.

A warning explains a no, names input that is missing or ignored, or reports something that the cluster's objects or the
simulation show. A preview does not guess at other risks.

A check records what it finds, without regard to how much else is printed. `output.warnings` chooses what to show.
"""

from collections.abc import Iterable, Iterator
from enum import Enum, auto
from typing import Literal, NamedTuple

Verdict = Literal["yes", "no", "number"]
"""The form of an answer. A number, such as that of `--how-many`, can be wrong in both directions."""


class Severity(Enum):
    """How a warning bears on the answer."""

    REASON = auto()  # It explains why the answer is no.
    SERVER = auto()  # Applying the manifests would print it.
    HARM = auto()  # The change breaks something that the question did not ask about.
    OPTIMISTIC = auto()  # The real cluster may do worse than the copy, so a yes may be wrong.
    UNCERTAIN = auto()  # Either answer may be wrong, usually because the input is incomplete.
    PESSIMISTIC = auto()  # The real cluster may do better than the copy, so a no may be wrong.
    DELAY = auto()  # A yes comes true only after a wait or a short interruption.
    NOTE = auto()  # Something was not simulated, and nothing suggests that it matters.


class Definition(NamedTuple):
    """What the output says about a kind of warning.

    Attributes:
        topic: The words that stand for the kind in the closing line of the default output.
        text: A template for `str.format`. `{objects}` lists the objects, and `{s}`, `{is}`, `{was}` and `{its}` agree
            with their number. All other names are fields, and warnings share a line only if those are equal.
        pooled: The name of the only field, if all warnings share one line that lists its values.
    """

    severity: Severity
    topic: str
    text: str
    pooled: str = ""


class Kind(Enum):
    """The kinds of warning, most serious first, because the default output has room for only a few."""

    CONTROL_PLANE_LOST = Definition(
        Severity.REASON,
        "the control plane",
        "the control plane ({components}) would stop, so that no pod is replaced, on losing {objects}",
    )
    CONTROL_PLANE_NODES_LOST = Definition(
        Severity.REASON,
        "the only control plane",
        "losing {objects} leaves no control-plane node, so nothing would move the pods (see --workers-only)",
    )
    POD_NOT_RUNNING = Definition(
        Severity.REASON, "pods that would not run", "a pod of {objects} would not run: {reason}"
    )
    POD_NOT_CREATED = Definition(
        Severity.REASON, "pods that would not be created", "{objects} could not create a pod: {error}"
    )
    POD_NOT_RECREATED = Definition(
        Severity.REASON, "pods without a controller", "pods without a controller are not recreated: {objects}"
    )
    POD_STAYS = Definition(
        Severity.REASON,
        "the pods of StatefulSets",
        "kube32 never moves a StatefulSet's pod off a lost board, so these pods wait for their board: {objects}",
    )
    FAILURE_TOLERATED = Definition(
        Severity.REASON,
        "pods that stay on a failed node",
        "pods tolerate an unreachable node for over an hour, and stay on it: {objects}",
    )
    EVICTIONS_STOPPED = Definition(
        Severity.REASON,
        "pods that are not evicted",
        "Kubernetes slows or stops its evictions if most but not all nodes of a zone fail, or all nodes of the "
        "cluster, so these pods stay on failed nodes: {objects}",
    )
    ZONE_LIMITED = Definition(
        Severity.REASON,
        "zones that can have only a few workers",
        "Kubernetes stops its evictions if most but not all nodes of a zone fail, which limits the number of workers "
        "beside the control plane in zone{s} {objects}",
    )
    ROLLOUT_WAITS_FOR_NODE = Definition(
        Severity.REASON,
        "nodes that block a rollout",
        "{workload} waits for pods to stop on nodes that are not Ready: {objects}",
    )
    LOCAL_VOLUME = Definition(
        Severity.REASON, "node-local volumes", "a node-local volume ties these pods to an existing node: {objects}"
    )
    RACE = Definition(Severity.REASON, "a race", "a race decides whether there is room for {objects}: {race}")

    SERVER = Definition(Severity.SERVER, "the manifests", "{objects}: {text}")

    SERVICE_DOWN = Definition(Severity.HARM, "Services that go down", "no ready pod would remain for {objects}")
    SERVICE_PORT_DOWN = Definition(
        Severity.HARM,
        "ports without endpoints",
        "Service ports would have no endpoints, because no ready pod has their named targetPort: {objects}",
    )
    POD_LOST = Definition(Severity.HARM, "lost pods", "{pods} would be deleted for good: {objects}")
    OTHER_POD_NOT_RUNNING = Definition(
        Severity.HARM, "other pods that would not run", "these pods would also not run: {objects}"
    )
    VICTIM_STRANDED = Definition(Severity.HARM, "preempted pods", "preempted pods would get no new node: {objects}")
    STATIC_POD_LOST = Definition(
        Severity.HARM,
        "lost static pods",
        "static pods that run on no other node would be lost: {objects}",
    )
    JOB_FAILED = Definition(Severity.HARM, "failing Jobs", "a Job would fail with {reason} on losing {objects}")
    HOST_PATH_LOST = Definition(
        Severity.HARM,
        "files that stay on a node",
        "the files under the hostPath {path} do not move to the new node of {objects}",
    )
    PODS_NOT_REPLACEABLE = Definition(
        Severity.HARM,
        "pods that could not be replaced",
        "the pods of {objects} could not be replaced after the change: {reason}",
    )
    POD_FAILED = Definition(Severity.HARM, "failing pods", "{objects}: {problem}")
    SELECTOR_UNMATCHED = Definition(
        Severity.HARM, "unmatched selectors", "no pod or workload matches the selector of Service {objects}"
    )
    ROUTE_WITHOUT_PODS = Definition(
        Severity.HARM, "traffic that no pod serves", "traffic would be sent where no pod is ready, to {objects}"
    )
    SERVICE_INTERRUPTED = Definition(
        Severity.HARM, "interrupted Services", "until a replacement has started, no pod would be ready for {objects}"
    )
    BUDGET_VIOLATED = Definition(
        Severity.HARM,
        "violated disruption budgets",
        "fewer pods would stay ready than required by PodDisruptionBudget {objects}",
    )
    TOLERATION_EXPIRES = Definition(
        Severity.HARM,
        "later evictions",
        "pods would be evicted later, when their toleration of their node's NoExecute taint ends: {objects}",
    )

    SECRET_ASSUMED = Definition(
        Severity.OPTIMISTIC,
        "missing Secrets",
        "assuming that a program that is not run supplies {objects}, for {workload}",
        pooled="workload",
    )
    CONTROL_PLANE_UNREADY = Definition(
        Severity.OPTIMISTIC,
        "a failing control plane",
        "{component} has too few ready pods, so the control plane may not create or schedule {objects}",
        pooled="component",
    )
    CREATION_REFUSED = Definition(
        Severity.OPTIMISTIC,
        "pods that the cluster refuses",
        "the cluster has refused ({error}) to create pods for {objects}",
    )
    SCHEDULER_DISAGREES = Definition(
        Severity.OPTIMISTIC,
        "pods that the real scheduler rejects",
        "the cluster's scheduler found no node for pods that fit in the preview: {objects}",
    )
    PEER_FAILING = Definition(
        Severity.OPTIMISTIC, "pods that already fail", "assuming that a replacement becomes ready, unlike {objects}"
    )
    MAY_NOT_START = Definition(
        Severity.OPTIMISTIC, "pods that may not start", "{evidence}, so a node may be unable to start {objects}"
    )
    DEPENDENCY_DOWN = Definition(
        Severity.OPTIMISTIC,
        "dependencies that are down",
        "the new pods may not work, because no pod is ready for {objects}",
    )
    SERVICE_ASSUMED = Definition(
        Severity.OPTIMISTIC,
        "missing Services",
        "assuming that a Service exists, because {doubt}; without it, {objects}: {problem}",
    )
    JOB_UNFINISHED = Definition(
        Severity.OPTIMISTIC, "Jobs that were not run to their end", "{objects} may still fail after {bound}"
    )
    REPLACEMENT_MAY_FAIL = Definition(
        Severity.OPTIMISTIC, "replacements that may fail", "a replacement may fail: {objects}: {problem}"
    )
    EVICTION_WEBHOOK = Definition(
        Severity.OPTIMISTIC,
        "webhooks for evictions",
        "admission webhook{s} {objects} {was} not called, and may change or reject {request}",
        pooled="request",
    )
    START_ASSUMED = Definition(
        Severity.OPTIMISTIC, "what pods need to start", "assuming that {assumption}, for {objects}"
    )
    BOARD_OVERHEAD = Definition(
        Severity.OPTIMISTIC,
        "the memory of the Wasm runtime",
        "on real boards, not all of these pods would start on {objects}: each pod needs about {kibibytes}Ki more for "
        "the Wasm runtime, which `preview --strict` counts",
    )
    POD_LIMIT_EXCEEDED = Definition(
        Severity.OPTIMISTIC,
        "pod limits",
        "node{s} {objects} would exceed {its} pod limit of {limit}, which the {profile} profile does not enforce",
    )
    ADDRESSES_USED_UP = Definition(
        Severity.OPTIMISTIC,
        "pod addresses",
        "new pods may get no IP address, because the pod CIDR would be used up on {objects}",
    )
    TIE_WITH_DOWN_NODE = Definition(
        Severity.OPTIMISTIC,
        "ties with nodes that are not Ready",
        "the scheduler may equally choose a node that is not Ready ({node}) for {objects}",
        pooled="node",
    )
    VOLUME_NEEDS_SAME_NODE = Definition(
        Severity.OPTIMISTIC,
        "volumes that attach to one node",
        "the scheduler may choose another node, where a ReadWriteOnce volume cannot be attached, for {objects}",
    )
    LEADER_BLOCKS_ROLLOUT = Definition(
        Severity.OPTIMISTIC,
        "leader election",
        "the old pod holds the Lease {lease}; if only a leader is ready, it blocks the rollout of {objects}",
    )
    EMPTY_DIR_DATA = Definition(
        Severity.OPTIMISTIC, "data in emptyDir volumes", "kubectl drain requires --delete-emptydir-data for {objects}"
    )
    LOST_POD_DELAY = Definition(
        Severity.DELAY,
        "terminating pods on lost boards",
        "these pods are on lost boards, and go away only when their toleration ends, usually after five minutes: "
        "{objects}",
    )
    FENCING_ASSUMED = Definition(
        Severity.OPTIMISTIC,
        "pods that wait for a node's removal",
        "pods are replaced only after their failed node is deleted or tainted node.kubernetes.io/out-of-service: "
        "{objects}",
    )
    OPERATOR_NOT_RUN = Definition(
        Severity.OPTIMISTIC, "controllers that are not simulated", "{objects}: its controller {caveat}"
    )
    OPERATOR_REPLACES_PODS = Definition(
        Severity.OPTIMISTIC, "pods of operators", "assuming that deleted pods are replaced by {objects}"
    )
    ROLLOUT_HELD = Definition(
        Severity.OPTIMISTIC,
        "rollouts on hold",
        "{objects}: existing pods keep their template and a new one is not tried: {setting}",
    )
    POD_STARTING = Definition(
        Severity.OPTIMISTIC,
        "pods that are still starting",
        "assuming that pods that have not started yet become ready: {objects}",
    )
    POD_FLAPPING = Definition(
        Severity.OPTIMISTIC,
        "pods that keep restarting",
        "assuming that pods that keep restarting stay ready: {objects}",
    )
    SERVICE_ON_MISSING_NODE = Definition(
        Severity.OPTIMISTIC,
        "Services on missing nodes",
        "assuming that pods whose node was not found still serve {objects}",
    )
    NO_ROOM = Definition(
        Severity.OPTIMISTIC, "pods that need room later", "no room would be left for {pods}: {objects}"
    )
    COUNT_NOT_CONFIRMED = Definition(
        Severity.OPTIMISTIC, "an unconfirmed count", "{checks} were checked only up to {count} pods"
    )
    NODE_WITHOUT_ZONE = Definition(
        Severity.OPTIMISTIC,
        "nodes without a zone",
        "nodes without the label topology.kubernetes.io/zone are excluded from zone failures: {objects}",
    )
    KESTREL_IGNORES = Definition(
        Severity.OPTIMISTIC, "what Kestrel ignores", "for {objects}, Kestrel ignores {constraint}"
    )

    NOT_SETTLED = Definition(
        Severity.UNCERTAIN, "an unfinished simulation", "the simulation did not settle within {limit} of simulated time"
    )
    NEWER_RELEASE = Definition(
        Severity.UNCERTAIN,
        "a newer release of kube32",
        "the cluster runs kube32 {objects}, but the newest rules that kube32-sim has are those of {known}",
    )
    UNKNOWN_RELEASE = Definition(
        Severity.UNCERTAIN,
        "an unknown version of kube32",
        "the boards report a version that kube32-sim does not know ({objects}), so it uses the rules of {used}{remedy}",
    )
    NO_BOARDS = Definition(
        Severity.UNCERTAIN,
        "nodes that are not boards",
        "no boards found, and the kube32 profile ignores {ignored}; use --profile kubernetes",
    )
    TOO_LARGE_FOR_BOARDS = Definition(Severity.UNCERTAIN, "pods that are too large", "{hint}")
    INVALID_OBJECT = Definition(Severity.UNCERTAIN, "ignored objects", "{problem}; {consequence}")
    INVALID_FIELD = Definition(Severity.UNCERTAIN, "invalid or ignored fields", "{objects}: {problem}")
    NOT_FOUND = Definition(
        Severity.UNCERTAIN,
        "missing objects",
        "{objects} {was} not found because that kind was not exported or read, and {is} assumed {assumption}",
    )
    KIND_UNREADABLE = Definition(
        Severity.UNCERTAIN,
        "kinds that cannot be read",
        "{objects} cannot be read and are ignored: {error}",
        pooled="error",
    )
    SECRET_POLICY = Definition(
        Severity.UNCERTAIN,
        "policies that read Secrets",
        "{objects} may decide differently in the cluster, because a preview hides the values of the cluster's Secrets",
    )
    KIND_NOT_EXPORTED = Definition(
        Severity.UNCERTAIN,
        "kinds that were not exported",
        "{path} has no {objects} objects, so any that the cluster has are ignored; a snapshot of the cluster has"
        " all kinds",
    )
    SNAPSHOT_INCOMPLETE = Definition(Severity.UNCERTAIN, "incomplete snapshots", "{objects}")
    OTHER_CONTROLLERS = Definition(
        Severity.UNCERTAIN,
        "the simulator's controllers",
        "the simulator runs with --controllers {objects}, but the preview assumes the default",
    )
    WEBHOOK_DOWN = Definition(
        Severity.UNCERTAIN,
        "webhooks that are down",
        'while its Service {service} {state}, admission webhook "{webhook}" {certainty} reject {objects}',
    )
    NAMESPACE_RULE = Definition(
        Severity.UNCERTAIN,
        "the rules of a namespace",
        "{effect} the annotation {annotation} of namespace {namespace} to {objects}",
    )
    SETTING_IGNORED = Definition(
        Severity.UNCERTAIN,
        "settings that are not simulated",
        "{setting} is not simulated, and may {effect} of {objects}",
    )
    PODS_WITHOUT_NODE = Definition(
        Severity.UNCERTAIN, "pods without a working node", "{pods} may soon need room on the others: {objects}"
    )
    UNREADY_PODS_KEPT = Definition(
        Severity.UNCERTAIN, "pods that stay unready", "{workload} keeps pods that are not ready: {objects}"
    )
    ALREADY_PENDING = Definition(
        Severity.UNCERTAIN, "pods that are already pending", "pods that are pending even without a failure: {objects}"
    )
    BUDGET_WITHOUT_OWNER = Definition(
        Severity.UNCERTAIN, "disruption budgets", "PodDisruptionBudget {objects} {problem}"
    )
    REPLACEMENT_RETURNS = Definition(
        Severity.UNCERTAIN,
        "pods that return to their node",
        "replacements would return to the same nodes for {objects}",
    )
    VICTIM_ORDER = Definition(
        Severity.UNCERTAIN,
        "the choice of victims",
        "Kestrel may evict {objects} instead of a victim that has the same priority and was bound in the same second",
    )
    PREEMPTION_OVERLAP = Definition(
        Severity.UNCERTAIN,
        "preemptions that overlap later pods",
        "a cluster may choose other nodes or victims, because it places later pods while the victims of {objects} are "
        "still stopping; to get this result, apply the pods one at a time and let each preemption finish",
    )
    NO_PODS = Definition(Severity.UNCERTAIN, "workloads without pods", "{objects}: creates no pods: {reason}")

    SEARCH_STOPPED = Definition(Severity.PESSIMISTIC, "an unfinished search", "the search stopped at {count} nodes")
    SCHEDULER_NOT_RUN = Definition(Severity.PESSIMISTIC, "other schedulers", "no simulated controller {task} {objects}")
    NO_STORAGE_CLASS = Definition(
        Severity.PESSIMISTIC,
        "missing storage classes",
        "{objects}: no StorageClass was found, so no volume can be provisioned; add StorageClasses to the --nodes file",
    )
    INJECTION_REPEATED = Definition(
        Severity.PESSIMISTIC,
        "what webhooks inject",
        "assuming that admission adds the same as to the running pods to {objects}",
    )
    NEW_NODE_RUNS_PODS = Definition(
        Severity.PESSIMISTIC, "the pods of new nodes", "assuming that each new node runs a pod like {objects}"
    )
    NO_ALLOCATABLE = Definition(
        Severity.PESSIMISTIC,
        "nodes that lack a resource",
        "no allocatable {resource} on node{s} {objects}: only pods that do not request it can be placed there",
    )
    SCHEDULED_FIRST = Definition(
        Severity.PESSIMISTIC,
        "pods that are scheduled first",
        "pending or missing pods of existing workloads are scheduled first: {objects}",
    )
    POD_KEEPS_ROOM = Definition(
        Severity.PESSIMISTIC,
        "pods that keep their room",
        "assuming that {pods} keep their room, although they may finish: {objects}",
    )

    VOLUME_DETACH = Definition(
        Severity.DELAY,
        "volumes that must detach",
        "a volume takes about 6 minutes to detach from the failed node, which delays the replacement of {objects}",
    )
    QUOTA_DELAY = Definition(
        Severity.DELAY,
        "delays because of a quota",
        "{objects} exceeds a quota until other pods are gone, so its new pods may stall for many minutes; raise the "
        "quota",
    )
    RUN_WAITS_FOR_JOBS = Definition(
        Severity.DELAY, "CronJobs that wait for room", "a run of {objects} would have to wait for other running Jobs"
    )
    FINISHED_PODS_REMAIN = Definition(
        Severity.DELAY,
        "finished pods that delay a rollout",
        "finished pods that remain ({pod}) can delay by many minutes the new pods of {objects}",
        pooled="pod",
    )
    LONG_GRACE_PERIOD = Definition(
        Severity.DELAY,
        "pods that stop slowly",
        "the change may have to wait for Terminating pods with a long grace period: {objects}",
    )
    VICTIMS_STOPPING = Definition(
        Severity.DELAY,
        "preempted pods that are still stopping",
        "the pod waits for {objects} to stop on {node}",
    )
    ENDPOINTS_INTERRUPTED = Definition(
        Severity.DELAY,
        "brief gaps in endpoints",
        "{targets} would have no endpoints until a new pod is ready: {objects}",
    )
    OTHER_POD_REPLACED = Definition(
        Severity.DELAY, "other pods that are replaced", "these pods would also be replaced: {objects}"
    )

    WEBHOOK_NOT_CALLED = Definition(
        Severity.NOTE,
        "webhooks that were not called",
        "admission webhook{s} {objects} {was} not called, and may change or reject {request}",
        pooled="request",
    )
    NOT_CHECKED = Definition(Severity.NOTE, "what was not checked", "{objects}: not checked, because {reason}")
    OLD_TEMPLATE_SCALED = Definition(
        Severity.NOTE,
        "new pods with the old template",
        "{objects} scales up with its old template before the rollout starts",
    )
    READINESS_GATE_ASSUMED = Definition(
        Severity.NOTE,
        "readiness gates",
        "assuming that a controller sets, as on the running pods, the readiness gate {objects}",
    )
    NODE_FIELD_MISSING = Definition(
        Severity.NOTE, "incomplete nodes", "no {field} on node{s} {objects}: assuming {default}"
    )


class PreviewWarning(NamedTuple):
    """Something that the user should know about an answer.

    Attributes:
        objects: The names of the pods, workloads, nodes or other objects concerned.
        fields: The names and values of what else the kind's text needs, such as an image or the API server's error.
        lost_nodes: The nodes or the zone whose failure causes the problem, for `--survive`.
    """

    kind: Kind
    objects: tuple[str, ...]
    fields: tuple[tuple[str, str], ...] = ()
    lost_nodes: tuple[str, ...] = ()

    def get_field(self, name: str) -> str:
        return dict(self.fields)[name]


class Warnings:
    """A collection of distinct warnings, in the order in which they were added."""

    def __init__(self, warnings: Iterable[PreviewWarning] = ()) -> None:
        self._warnings = dict.fromkeys(warnings)

    def add(
        self, kind: Kind, objects: str | Iterable[str], *, lost_nodes: Iterable[str] = (), **fields: object
    ) -> None:
        """Add a warning about one object or several. Do nothing if there are no objects."""
        if names := (objects,) if isinstance(objects, str) else tuple(objects):
            values = tuple((name, str(value)) for name, value in sorted(fields.items()))
            self.extend([PreviewWarning(kind, names, values, tuple(sorted(lost_nodes)))])

    def extend(self, warnings: Iterable[PreviewWarning]) -> None:
        self._warnings.update(dict.fromkeys(warnings))

    def __iter__(self) -> Iterator[PreviewWarning]:
        return iter(self._warnings)
