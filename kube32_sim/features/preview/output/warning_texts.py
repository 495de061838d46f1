"""Define the text of each kind of warning, as a template for `str.format`.

`{objects}` lists the objects, and `{s}`, `{is}`, `{was}` and `{its}` agree with their number. `{0}`, `{1}` and so on
are the details, and warnings share a line only if those are equal. A text with `{details}` instead lists the details
of all warnings of its kind in one line.
"""

from __future__ import annotations

from kube32_sim.features.preview.warnings import Kind

TEXTS: dict[Kind, str] = {
    # Severity.REASON
    "ControlPlaneLost": "the control plane ({0}) would stop, so that no pod is replaced, on losing {objects}",
    "PodNotRunning": "a pod of {objects} would not run: {0}",
    "PodNotCreated": "{objects} could not create a pod: {0}",
    "PodNotRecreated": "pods without a controller are not recreated: {objects}",
    "FailureTolerated": "pods tolerate an unreachable node for over an hour, and stay on it: {objects}",
    "RolloutWaitsForNode": "{0} waits for pods to stop on nodes that are not Ready: {objects}",
    "LocalVolume": "a node-local volume ties these pods to an existing node: {objects}",
    "Server": "{objects}: {0}",
    # Severity.HARM
    "DNSDown": "no ready pod would remain for {objects}",
    "ServiceDown": "no ready pod would remain for {objects}",
    "ServicePortDown": (
        "Service ports would have no endpoints, because no ready pod has their named targetPort: {objects}"
    ),
    "BarePodDeleted": "pods without a controller would be deleted for good: {objects}",
    "OtherPodLost": "these pods would also be deleted, and nothing would run in their place: {objects}",
    "OtherPodNotRunning": "these pods would also not run: {objects}",
    "VictimStranded": "preempted pods would get no new node: {objects}",
    "StaticPodLost": "static pods that run on no other node would be lost: {objects}",
    "JobFailed": "a Job would fail with {0} on losing {objects}",
    "HostPathLost": "the files under the hostPath {0} do not move to the new node of {objects}",
    "PodsNotReplaceable": "the pods of {objects} could not be replaced after the change: {0}",
    "ContainerFailed": "{objects}: {0}",
    "TrialFailed": "{0}",
    "SelectorUnmatched": "no pod or workload matches the selector of Service {objects}",
    "RouteWithoutPods": "traffic would be sent where no pod is ready, to {objects}",
    "WebhookWithoutPods": 'webhook "{0}" rejects requests until Service {objects} has a ready pod',
    "DNSInterrupted": "until a replacement has started, no pod would be ready for {objects}",
    "ServiceInterrupted": "until a replacement has started, no pod would be ready for {objects}",
    "BudgetViolated": "fewer pods would stay ready than required by PodDisruptionBudget {objects}",
    "TolerationExpires": (
        "pods would be evicted later, when their toleration of their node's NoExecute taint ends: {objects}"
    ),
    # Severity.OPTIMISTIC
    "SecretAssumed": "assuming that a program that is not run supplies {objects}, for {details}",
    "ControlPlaneUnready": "{0} has too few ready pods, so the control plane may not create or schedule {objects}",
    "ControlPlaneAssumed": (
        "assuming that the control plane keeps running, although all its nodes are lost with {objects}"
    ),
    "CreationRefused": "the cluster has refused ({0}) to create pods for {objects}",
    "SchedulerDisagrees": "the cluster's scheduler found no node for pods that fit in the preview: {objects}",
    "PeerFailing": "assuming that a replacement becomes ready, unlike {objects}",
    "ImagePullFailing": "{0} cannot pull the image {1}, which is also used by {objects}",
    "PullSecretMissing": "the image pull secret {0} does not exist, so a node may be unable to start {objects}",
    "NodeUnhealthy": "node {0} is Ready, but {1}, so it may be unable to run {objects}",
    "KubeletRejected": "a kubelet rejected {0} with {1}, and may also reject the new pods of {objects}",
    "DependencyDown": "the new pods may not work, because no pod is ready for {objects}",
    "ProvisionerStuck": "the claim {0} still waits for its provisioner, which must also create a volume for {objects}",
    "DriverMissing": "the CSI driver {0} is not registered on a node that must mount a volume of {objects}",
    "ReplacementMayFail": "a replacement may fail: {objects}: {0}",
    "ReplacementDenied": "admission may deny a replacement ({0}) for {objects}",
    "EvictionWebhook": "admission webhook{s} {objects} {was} not called, and may change or reject {details}",
    "WebhookServiceMissing": 'while its Service {0} does not exist, admission webhook "{1}" may reject {objects}',
    "WebhookMayBeDown": 'while its Service {0} has no ready pod, admission webhook "{1}" may reject {objects}',
    "StartAssumed": "assuming that {0}, for {objects}",
    "BoardOverhead": (
        "on real boards, not all of these pods would start on {objects}: each pod needs about {0}Ki more for the Wasm "
        "runtime, which `preview --strict` counts"
    ),
    "PodLimitExceeded": "node{s} {objects} would exceed {its} pod limit of {0}, which the {1} profile does not enforce",
    "AddressesUsedUp": "new pods may get no IP address, because the pod CIDR would be used up on {objects}",
    "TieWithDownNode": "the scheduler may equally choose a node that is not Ready ({details}) for {objects}",
    "VolumeNeedsSameNode": (
        "the scheduler may choose another node, where a ReadWriteOnce volume cannot be attached, for {objects}"
    ),
    "LeaderBlocksRollout": (
        "the old pod holds the Lease {0}; if only a leader is ready, it blocks the rollout of {objects}"
    ),
    "PlatformUnproven": "assuming that the images support {0}, the platform of a node chosen for {objects}",
    "PluginNotSimulated": "the admission plugin {0} is not simulated, and may reject the pods of {objects}",
    "DefaultPodSecurity": (
        "a default Pod Security level in the API server's --admission-control-config-file may reject {objects}"
    ),
    "SecurityContextConstraints": (
        "SecurityContextConstraints are not simulated, and may deny the user ID or the privileges of {objects}"
    ),
    "EmptyDirData": "kubectl drain requires --delete-emptydir-data for {objects}",
    "FencingAssumed": (
        "pods are replaced only after their failed node is deleted or tainted node.kubernetes.io/out-of-service: "
        "{objects}"
    ),
    "OperatorNotRun": "{objects}: its controller is not simulated, so any pods that it creates are ignored",
    "OperatorMayUndo": "{objects}: its controller {0} may undo the change",
    "OperatorReplacesPods": "assuming that deleted pods are replaced by {objects}",
    "OwnerPaused": "{objects}: the reactions of its controller {0} are not simulated",
    "RolloutHeld": "{objects}: existing pods keep their template and a new one is not tried: {0}",
    "NewerTemplate": "assuming that the newer template of its StatefulSet works for the replacement of {objects}",
    "DataSourceAssumed": "assuming that {0} {1} exists and can fill a new volume of {objects}",
    "PodStarting": "assuming that pods that have not started yet become ready: {objects}",
    "PodFlapping": "assuming that pods that keep restarting stay ready: {objects}",
    "ServiceOnMissingNode": "assuming that pods whose node was not found still serve {objects}",
    "NoRoomForCordonedNode": "no room would be left for the pods of nodes that are already cordoned: {objects}",
    "NoRoomForLeavingNode": "no room would be left for the pods of nodes that are being removed: {objects}",
    "NoRoomForEvictions": "no room would be left for pods that a node under pressure may evict: {objects}",
    "NoRoomForGatedPods": "no room would be left for pods that wait for a scheduling gate: {objects}",
    "NoRoomForOtherScheduler": "no room would be left for pods that wait for another scheduler: {objects}",
    "NoRoomForUnboundClaims": "no room would be left for pods that wait for a volume: {objects}",
    "NoRoomForStatefulSet": (
        "no room would be left for the replicas that still wait for their turn in StatefulSet {objects}"
    ),
    "NoRoomForCronJob": "no room would be left for the next run of CronJob {objects}",
    "NoRoomForScaledJob": "no room would be left for the next run of ScaledJob {objects}",
    "NoRoomForSuspendedJob": "no room would be left for the pods of the suspended Job {objects}",
    "NoRoomForAutoscaler": "no room would be left for the next pod of HorizontalPodAutoscaler {objects}",
    "NoRoomForIdleWorkload": (
        "no room would be left for an autoscaler to wake workloads that are scaled to zero: {objects}"
    ),
    "NewNodeLacksPods": "unlike the existing nodes, the new ones are assumed to run no pod of {objects}",
    "CountNotConfirmed": "quotas, volumes and admission policies were checked only up to {0} pods",
    "SurvivalNotConfirmed": "failures were simulated only with {0} more pods",
    "NodeWithoutZone": "nodes without the label topology.kubernetes.io/zone are excluded from zone failures: {objects}",
    "BudgetsIgnored": "pods would be preempted, and Kestrel ignores PodDisruptionBudgets",
    "ConstraintIgnored": "rescheduling pod{s} {objects} ignores {0}",
    "NotReadyIgnored": "node{s} {objects} {is} not Ready: Kestrel checks only taints and may still place pods there",
    # Severity.UNCERTAIN
    "NotSettled": "the simulation did not settle within {0} of simulated time",
    "NoBoards": "no boards found, and the kube32 profile ignores cpu, taints and affinity; use --profile kubernetes",
    "TooLargeForBoards": "{0}",
    "AddNodesFirst": (
        "add the nodes before applying the manifests; otherwise the first pods take the wrong nodes, and there is no "
        "room for {objects}"
    ),
    "FewerNodesIfFirst": (
        "add the nodes before applying the manifests; otherwise the first pods take the wrong nodes, and you need {0}"
    ),
    "AddNodesLast": (
        "add the nodes after applying the manifests, or add more; otherwise the scheduler spreads the first pods over "
        "them and leaves no room for {objects}"
    ),
    "OtherReplicas": "the changes were tried only for this pod; other pods of {objects} may still not fit",
    "InvalidObject": "{0}; the object is ignored",
    "InvalidField": "{objects}: {0}",
    "RuntimeClassAssumed": (
        "{objects} {was} not found because that kind was not exported or read; assuming no overhead or scheduling "
        "constraints"
    ),
    "AssumedToExist": "{objects} {was} not found because that kind was not exported or read, and {is} assumed to exist",
    "KindUnreadable": "{objects} cannot be read and are ignored: {details}",
    "KindNotExported": (
        "{0} has no {objects} objects, so any that the cluster has are ignored; export the cluster with kube32-sim "
        "snapshot save"
    ),
    "OtherControllers": "the simulator runs with --controllers {objects}, but the preview assumes the default",
    "WebhookDown": 'while its Service {0} has no ready pod, admission webhook "{1}" would reject {objects}',
    "NamespaceRuleAssumed": (
        "assuming that an admission plugin like {0} applies the annotation {1} of namespace {2} to {objects}"
    ),
    "NamespaceRuleIgnored": (
        "the admission plugin {0} is not enabled, so the annotation {1} of namespace {2} does not apply to {objects}"
    ),
    "SchedulerConfigUnknown": (
        "kube-scheduler has a --config file; without it as --scheduler-config, the nodes may differ for {objects}"
    ),
    "VerticalAutoscaler": "VerticalPodAutoscaler {0} may change the requests, and so the nodes, of {objects}",
    "PodsOnDownNode": "pods on nodes that are not Ready may soon need room on the others: {objects}",
    "PodsOnMissingNode": "pods whose node was not found may soon need room on the others: {objects}",
    "UnreadyPodsKept": "{0} keeps pods that are not ready: {objects}",
    "AlreadyPending": "pods that are pending even without a failure: {objects}",
    "BudgetSizeAssumed": "PodDisruptionBudget {objects}: the owner of its pods was not read; assuming {0} replicas",
    "ReplacementReturns": "replacements would return to the same nodes for {objects}",
    "ReplacementOrder": (
        "replacements may be created in any order, which decides whether there is room for the pods of {objects}"
    ),
    "ControllerOrder": "controllers may create pods in any order; this preview assumes the order {objects}",
    "NoPods": "{objects}: creates no pods: {0}",
    "NodeExcluded": "{0}; the node is excluded",
    "FieldIgnored": "{objects}: {0}",
    "PodIgnored": "{objects}: the pod is ignored because its node does not exist",
    # Severity.PESSIMISTIC
    "SearchStopped": "the search stopped at {0} nodes",
    "SchedulingGate": "no simulated controller removes the scheduling gates {objects}",
    "OtherScheduler": "the scheduler{s} {objects} {is} not simulated",
    "NoStorageClass": (
        "{objects}: no StorageClass was found, so no volume can be provisioned; add StorageClasses to the --nodes file"
    ),
    "AssumedMissing": (
        "{objects} {was} not found because that kind was not exported or read, and {is} assumed not to exist"
    ),
    "BudgetNotSynced": "PodDisruptionBudget {objects} allows no eviction: {0}",
    "ResourceTaint": (
        "if the admission plugin ExtendedResourceToleration is enabled, the taint {0} does not repel {objects}"
    ),
    "InjectionRepeated": "assuming that admission adds the same as to the running pods to {objects}",
    "NewNodeRunsPods": "assuming that each new node runs a pod like {objects}",
    "NoAllocatable": "no allocatable {0} on node{s} {objects}: only pods that do not request it can be placed there",
    "ScheduledFirst": "pending or missing pods of existing workloads are scheduled first: {objects}",
    "PodOverdue": "assuming that pods that are long overdue stay Terminating: {objects}",
    "TaskRunning": "assuming that running tasks keep their room, although they may finish: {objects}",
    # Severity.DELAY
    "VolumeDetach": (
        "a volume takes about 6 minutes to detach from the failed node, which delays the replacement of {objects}"
    ),
    "QuotaDelay": (
        "{objects} exceeds a quota until other pods are gone, so the rollout may stall for many minutes; raise the "
        "quota"
    ),
    "QuotaCountsLostPods": (
        "a quota still counts the lost pods at first, which can delay by minutes the new pods of {objects}"
    ),
    "FinishedPodsRemain": "finished pods that remain ({details}) can delay by many minutes the new pods of {objects}",
    "LongGracePeriod": "the change may have to wait for Terminating pods with a long grace period: {objects}",
    "InternalServiceInterrupted": "internal Services would have no endpoints until a new pod is ready: {objects}",
    "ServicePortInterrupted": (
        "Service ports would have no endpoints until a pod with their new targetPort is ready: {objects}"
    ),
    "OtherPodReplaced": "these pods would also be replaced: {objects}",
    # Severity.NOTE
    "WebhookNotCalled": "admission webhook{s} {objects} {was} not called, and may change or reject {details}",
    "ConversionNotCalled": "{objects}: the conversion webhook of its CustomResourceDefinition was not called",
    "DefinitionNotRead": "{objects}: not checked, because its CustomResourceDefinition was not exported or read",
    "AggregatedAPI": "{objects}: not checked, because an aggregated API server handles it",
    "RisksNotChecked": "{objects} cannot be read, so the risks that they would show are not checked",
    "CronJobSkipped": (
        "{objects}: CronJobs are skipped; to preview one, create a Job manifest from its spec.jobTemplate"
    ),
    "AutoscalerMayScale": "HorizontalPodAutoscaler {objects} may scale {0} up to {1} pods under load",
    "AutoscalerIgnored": "the count ignores that an autoscaler limits {objects} to {0} replicas",
    "OldTemplateScaled": "{objects} scales up with its old template before the rollout starts",
    "ReadinessGateAssumed": "assuming that a controller sets, as on the running pods, the readiness gate {objects}",
    "ScriptsNotRun": "assuming that the scripts also work in the pods that were not run: {objects}",
    "IndexesNotRun": "{objects}: assuming that its scripts also work for the indexes that start later",
    "ReplacementsNotTried": "assuming that pods can still be replaced after the change for {objects}",
    "PodLimitAssumed": "no status.allocatable.pods on node{s} {objects}: assuming 110 pods",
    "SoftTaintIgnored": "taint {0} of node{s} {objects} is ignored: Kestrel does not support soft taints",
    "NoHostnameLabel": "no label kubernetes.io/hostname on node{s} {objects}: affinity terms use the node name instead",
    "DuplicatePodName": "multiple pods are named {objects}; all of them are counted",
}
