"""Define the warnings of a preview as data. `output.warning_texts` has the text of each kind.

A check records what it finds, without regard to how much else is printed. `output.warnings` chooses what to show.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import Enum, auto
from typing import Literal, NamedTuple, get_args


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


# Each list starts with its most serious kind, because the default output has room for only a few.
_ReasonKind = Literal[
    "ControlPlaneLost",
    "PodNotRunning",
    "PodNotCreated",
    "PodNotRecreated",
    "FailureTolerated",
    "RolloutWaitsForNode",
    "LocalVolume",
]
_HarmKind = Literal[
    "DNSDown",
    "ServiceDown",
    "ServicePortDown",
    "BarePodDeleted",
    "OtherPodLost",
    "OtherPodNotRunning",
    "VictimStranded",
    "StaticPodLost",
    "JobFailed",
    "HostPathLost",
    "PodsNotReplaceable",
    "ContainerFailed",
    "TrialFailed",
    "SelectorUnmatched",
    "RouteWithoutPods",
    "WebhookWithoutPods",
    "DNSInterrupted",
    "ServiceInterrupted",
    "BudgetViolated",
    "TolerationExpires",
]
_OptimisticKind = Literal[
    "SecretAssumed",
    "ControlPlaneUnready",
    "ControlPlaneAssumed",
    "CreationRefused",
    "SchedulerDisagrees",
    "PeerFailing",
    "ImagePullFailing",
    "PullSecretMissing",
    "NodeUnhealthy",
    "KubeletRejected",
    "DependencyDown",
    "ProvisionerStuck",
    "DriverMissing",
    "ReplacementMayFail",
    "ReplacementDenied",
    "EvictionWebhook",
    "WebhookServiceMissing",
    "WebhookMayBeDown",
    "StartAssumed",
    "BoardOverhead",
    "PodLimitExceeded",
    "AddressesUsedUp",
    "TieWithDownNode",
    "VolumeNeedsSameNode",
    "LeaderBlocksRollout",
    "PlatformUnproven",
    "PluginNotSimulated",
    "DefaultPodSecurity",
    "SecurityContextConstraints",
    "EmptyDirData",
    "FencingAssumed",
    "OperatorNotRun",
    "OperatorMayUndo",
    "OperatorReplacesPods",
    "OwnerPaused",
    "RolloutHeld",
    "NewerTemplate",
    "DataSourceAssumed",
    "PodStarting",
    "PodFlapping",
    "ServiceOnMissingNode",
    "NoRoomForCordonedNode",
    "NoRoomForLeavingNode",
    "NoRoomForEvictions",
    "NoRoomForGatedPods",
    "NoRoomForOtherScheduler",
    "NoRoomForUnboundClaims",
    "NoRoomForStatefulSet",
    "NoRoomForCronJob",
    "NoRoomForScaledJob",
    "NoRoomForSuspendedJob",
    "NoRoomForAutoscaler",
    "NoRoomForIdleWorkload",
    "NewNodeLacksPods",
    "CountNotConfirmed",
    "SurvivalNotConfirmed",
    "NodeWithoutZone",
    "BudgetsIgnored",
    "ConstraintIgnored",
    "NotReadyIgnored",
]
_UncertainKind = Literal[
    "NotSettled",
    "NoBoards",
    "TooLargeForBoards",
    "AddNodesFirst",
    "FewerNodesIfFirst",
    "AddNodesLast",
    "OtherReplicas",
    "InvalidObject",
    "InvalidField",
    "RuntimeClassAssumed",
    "AssumedToExist",
    "KindUnreadable",
    "KindNotExported",
    "OtherControllers",
    "WebhookDown",
    "NamespaceRuleAssumed",
    "NamespaceRuleIgnored",
    "SchedulerConfigUnknown",
    "VerticalAutoscaler",
    "PodsOnDownNode",
    "PodsOnMissingNode",
    "UnreadyPodsKept",
    "AlreadyPending",
    "BudgetSizeAssumed",
    "ReplacementReturns",
    "ReplacementOrder",
    "ControllerOrder",
    "NoPods",
    "NodeExcluded",
    "FieldIgnored",
    "PodIgnored",
]
_PessimisticKind = Literal[
    "SearchStopped",
    "SchedulingGate",
    "OtherScheduler",
    "NoStorageClass",
    "AssumedMissing",
    "BudgetNotSynced",
    "ResourceTaint",
    "InjectionRepeated",
    "NewNodeRunsPods",
    "NoAllocatable",
    "ScheduledFirst",
    "PodOverdue",
    "TaskRunning",
]
_DelayKind = Literal[
    "VolumeDetach",
    "QuotaDelay",
    "QuotaCountsLostPods",
    "FinishedPodsRemain",
    "LongGracePeriod",
    "InternalServiceInterrupted",
    "ServicePortInterrupted",
    "OtherPodReplaced",
]
_NoteKind = Literal[
    "WebhookNotCalled",
    "ConversionNotCalled",
    "DefinitionNotRead",
    "AggregatedAPI",
    "RisksNotChecked",
    "CronJobSkipped",
    "AutoscalerMayScale",
    "AutoscalerIgnored",
    "OldTemplateScaled",
    "ReadinessGateAssumed",
    "ScriptsNotRun",
    "IndexesNotRun",
    "ReplacementsNotTried",
    "PodLimitAssumed",
    "SoftTaintIgnored",
    "NoHostnameLabel",
    "DuplicatePodName",
]
Kind = (
    Literal["Server"]
    | _ReasonKind
    | _HarmKind
    | _OptimisticKind
    | _UncertainKind
    | _PessimisticKind
    | _DelayKind
    | _NoteKind
)

_KINDS_BY_SEVERITY = {
    Severity.REASON: get_args(_ReasonKind),
    Severity.SERVER: ("Server",),
    Severity.HARM: get_args(_HarmKind),
    Severity.OPTIMISTIC: get_args(_OptimisticKind),
    Severity.UNCERTAIN: get_args(_UncertainKind),
    Severity.PESSIMISTIC: get_args(_PessimisticKind),
    Severity.DELAY: get_args(_DelayKind),
    Severity.NOTE: get_args(_NoteKind),
}
SEVERITIES: dict[Kind, Severity] = {kind: severity for severity, kinds in _KINDS_BY_SEVERITY.items() for kind in kinds}
"""The severity of each kind, most serious first."""


class PreviewWarning(NamedTuple):
    """Something that the user should know about an answer.

    Attributes:
        objects: The names of the pods, workloads, nodes or other objects concerned.
        details: The other values that the kind's text needs, such as an image or the API server's error.
        lost_nodes: The nodes or the zone whose failure causes the problem, for `--survive`.
    """

    kind: Kind
    objects: tuple[str, ...]
    details: tuple[str, ...] = ()
    lost_nodes: tuple[str, ...] = ()

    @property
    def severity(self) -> Severity:
        return SEVERITIES[self.kind]


class Warnings:
    """A collection of distinct warnings, in the order in which they were added."""

    def __init__(self, warnings: Iterable[PreviewWarning] = ()) -> None:
        self._warnings = dict.fromkeys(warnings)

    def add(self, kind: Kind, objects: str | Iterable[str], *details: object, lost_nodes: Iterable[str] = ()) -> None:
        """Add a warning about one object or several. Do nothing if there are no objects."""
        if names := (objects,) if isinstance(objects, str) else tuple(objects):
            self.extend([PreviewWarning(kind, names, tuple(map(str, details)), tuple(sorted(lost_nodes)))])

    def extend(self, warnings: Iterable[PreviewWarning]) -> None:
        self._warnings.update(dict.fromkeys(warnings))

    def __iter__(self) -> Iterator[PreviewWarning]:
        return iter(self._warnings)
