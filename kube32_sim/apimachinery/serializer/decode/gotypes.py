"""Details of the k8s.io/api Go types that the OpenAPI definitions omit, mainly which fields are pointers.

A pointer keeps its zero value when serialized (`replicas: 0`), but a plain optional field is omitted (`hostNetwork:
false`). A non-pointer struct is always serialized (`status: {}`). Each table lists exceptions by kind and field name.
They affect only zero values and the wording of type errors.
"""

from __future__ import annotations

from collections.abc import Mapping


def _parse_table(text: str) -> Mapping[str, frozenset[str]]:
    """Parse lines of the form `Kind …: field …`. A kind can be qualified by group, as in `core.Event`."""
    table: dict[str, frozenset[str]] = {}
    for line in text.strip().splitlines():
        kinds, _, fields = line.partition(":")
        for kind in kinds.split():
            table[kind] = table.get(kind, frozenset()) | frozenset(fields.split())
    return table


# Optional non-pointer structs, in addition to all metadata and to the spec and status of top-level objects.
VALUE_STRUCTS = _parse_table("""
DaemonSetSpec StatefulSetSpec: updateStrategy
DeploymentSpec: strategy
ReplicaSetSpec PodTemplate: template
JobTemplateSpec PodTemplateSpec PersistentVolumeClaimTemplate: spec
Container EphemeralContainer PersistentVolumeClaimSpec: resources
ContainerStatus: state lastState
Event: involvedObject source regarding deprecatedSource
NodeDaemonEndpoints: kubeletEndpoint
NodeStatus: daemonEndpoints nodeInfo
ServiceStatus IngressStatus: loadBalancer
IngressServiceBackend: port
NetworkPolicySpec: podSelector
Endpoint: conditions
SelfSubjectReviewStatus: userInfo
TokenReviewStatus: user
ResourceClaimSpec AllocationResult: devices
CustomResourceDefinitionStatus: acceptedNames
APIGroup: preferredVersion
""")

# Required structs that are pointers, and are therefore omitted when missing.
POINTER_STRUCTS = _parse_table("""
DaemonSetSpec DeploymentSpec ReplicaSetSpec StatefulSetSpec: selector
ScaleIOVolumeSource ScaleIOPersistentVolumeSource: secretRef
IPAddressSpec: parentRef
""")

# Non-pointer quantities, serialized as `"0"` when missing.
VALUE_QUANTITIES = _parse_table("""
ResourceFieldSelector: divisor
Counter DeviceCapacity: value
""")

# Non-pointer times, serialized as `null` when missing. Go omits those in metadata.
VALUE_TIMES = _parse_table("""
PodCondition JobCondition PersistentVolumeClaimCondition: lastProbeTime lastTransitionTime
NodeCondition: lastHeartbeatTime lastTransitionTime
DeploymentCondition CertificateSigningRequestCondition: lastTransitionTime lastUpdateTime
DaemonSetCondition ReplicaSetCondition ReplicationControllerCondition StatefulSetCondition: lastTransitionTime
NamespaceCondition HorizontalPodAutoscalerCondition APIServiceCondition: lastTransitionTime
CustomResourceDefinitionCondition FlowSchemaCondition PriorityLevelConfigurationCondition: lastTransitionTime
Condition: lastTransitionTime
ContainerStateRunning: startedAt
ContainerStateTerminated: finishedAt startedAt
Event: deprecatedFirstTimestamp deprecatedLastTimestamp eventTime firstTimestamp lastTimestamp
EventSeries: lastObservedTime
VolumeError: time
""")

# Lists that are serialized as `null` when empty, because storage does not distinguish empty from missing.
ALWAYS_WRITTEN_LISTS = _parse_table("""
ContainerImage: names
CSINodeDriver: topologyKeys
CSINodeSpec: drivers
EndpointSlice: endpoints ports
LimitRangeSpec: limits
PodFailurePolicy: rules
ProjectedVolumeSource: sources
Role ClusterRole: rules
HorizontalPodAutoscalerStatus: currentMetrics
""")

# Lists for which empty and missing differ in defaulting or validation. They are never stored empty.
KEEP_EMPTY_LISTS = _parse_table("""
HPAScalingRules: policies
IngressSpec SuccessPolicy: rules
""")

# Numbers and strings that are always serialized, although the definitions mark them optional.
ALWAYS_WRITTEN = _parse_table("""
core.Event: reportingComponent reportingInstance
NodeRuntimeHandler: name
PodDisruptionBudgetStatus: currentHealthy desiredHealthy disruptionsAllowed expectedPods
PriorityClass: value
StatefulSetOrdinals: start
StatefulSetSpec: serviceName
StatefulSetStatus: availableReplicas
""")

# Required scalars that are pointers or omitempty.
POINTER_REQUIRED = _parse_table("""
MutatingWebhook ValidatingWebhook: sideEffects
HTTPIngressPath: pathType
TokenReviewSpec: token
""")

# Optional non-pointer booleans: `false` is omitted.
VALUE_BOOLS = _parse_table("""
AWSElasticBlockStoreVolumeSource AzureFilePersistentVolumeSource AzureFileVolumeSource: readOnly
CSIPersistentVolumeSource CephFSPersistentVolumeSource CephFSVolumeSource CinderPersistentVolumeSource: readOnly
CinderVolumeSource FCVolumeSource FlexPersistentVolumeSource FlexVolumeSource GCEPersistentDiskVolumeSource: readOnly
GlusterfsPersistentVolumeSource GlusterfsVolumeSource NFSVolumeSource PersistentVolumeClaimVolumeSource: readOnly
PortworxVolumeSource QuobyteVolumeSource RBDPersistentVolumeSource RBDVolumeSource: readOnly
StorageOSPersistentVolumeSource StorageOSVolumeSource VolumeMount VolumeMountStatus: readOnly
ISCSIPersistentVolumeSource ISCSIVolumeSource: chapAuthDiscovery chapAuthSession readOnly
ScaleIOPersistentVolumeSource ScaleIOVolumeSource: readOnly sslEnabled
Container EphemeralContainer: stdin stdinOnce tty
DeploymentSpec: paused
TokenReviewStatus: authenticated
SubjectAccessReviewStatus: denied
NodeSpec: unschedulable
PodSpec: hostIPC hostNetwork hostPID
ServiceSpec: publishNotReadyAddresses
ResourcePolicyRule: clusterScope
PriorityClass: globalDefault
CustomResourceDefinitionSpec: preserveUnknownFields
CustomResourceDefinitionVersion: deprecated
JSONSchemaProps: exclusiveMaximum exclusiveMinimum nullable uniqueItems
JSONSchemaProps: x-kubernetes-embedded-resource x-kubernetes-int-or-string
APIServiceSpec: insecureSkipTLSVerify
""")

# Optional non-pointer numbers: `0` is omitted.
VALUE_INTS = _parse_table("""
ValidatingAdmissionPolicyStatus: observedGeneration
DaemonSetSpec DeploymentSpec ReplicaSetSpec StatefulSetSpec ReplicationControllerSpec: minReadySeconds
DaemonSetStatus: numberAvailable numberUnavailable observedGeneration updatedNumberScheduled
DeploymentStatus: availableReplicas observedGeneration readyReplicas replicas unavailableReplicas updatedReplicas
ReplicaSetStatus ReplicationControllerStatus: availableReplicas fullyLabeledReplicas observedGeneration readyReplicas
StatefulSetStatus: currentReplicas observedGeneration readyReplicas updatedReplicas
ScaleSpec: replicas
HorizontalPodAutoscalerStatus: currentReplicas
JobStatus: active failed succeeded
AWSElasticBlockStoreVolumeSource GCEPersistentDiskVolumeSource: partition
ContainerImage: sizeBytes
ContainerPort: hostPort
ContainerStateTerminated: signal
Event: count deprecatedCount
EventSeries: count
PodCondition PodStatus: observedGeneration
Probe: failureThreshold initialDelaySeconds periodSeconds successThreshold timeoutSeconds
ServicePort: nodePort
ServiceSpec: healthCheckNodePort
FlowSchemaSpec: matchingPrecedence
QueuingConfiguration: handSize queueLengthLimit queues
ServiceBackendPort: number
PodDisruptionBudgetStatus: observedGeneration
DeviceSubRequest ExactDeviceRequest: count
CustomResourceColumnDefinition: priority
CustomResourceDefinitionCondition CustomResourceDefinitionStatus Condition: observedGeneration
ObjectMeta: generation
Status: code
StatusDetails: retryAfterSeconds
""")

# Optional string pointers: `""` is kept.
POINTER_STRINGS = _parse_table("""
AppArmorProfile SeccompProfile: localhostProfile
AzureDiskVolumeSource: cachingMode fsType kind
AzureFilePersistentVolumeSource: secretNamespace
CSIDriverSpec: fsGroupPolicy
CSIVolumeSource: fsType
ClusterTrustBundleProjection: name signerName
Container EphemeralContainer: restartPolicy
ContainerStatus: stopSignal
CronJobSpec: timeZone
CustomResourceDefinitionVersion: deprecationWarning
CustomResourceSubresourceScale: labelSelectorPath
DeviceAttribute: string version
DeviceClassSpec: extendedResourceName
DeviceConstraint: distinctAttribute matchAttribute
Endpoint: hostname nodeName zone
EndpointAddress: nodeName
EndpointPort: appProtocol
discovery.EndpointPort: name protocol
GRPCAction: service
GlusterfsPersistentVolumeSource: endpointsNamespace
HPAScalingRules: selectPolicy
HostPathVolumeSource: type
ISCSIPersistentVolumeSource ISCSIVolumeSource: initiatorName
IngressClassParametersReference: apiGroup namespace scope
IngressSpec: ingressClassName
JSONSchemaProps: x-kubernetes-list-type x-kubernetes-map-type
JobSpec: completionMode managedBy podReplacementPolicy
JobStatus: failedIndexes
LeaseSpec: holderIdentity preferredHolder strategy
Lifecycle: stopSignal
LocalVolumeSource: fsType
MatchResources: matchPolicy
MutatingAdmissionPolicySpec: failurePolicy
ValidatingAdmissionPolicySpec: failurePolicy
MutatingWebhook: failurePolicy matchPolicy reinvocationPolicy
ValidatingWebhook: failurePolicy matchPolicy
NetworkPolicyPort: protocol
ParamRef: parameterNotFoundAction
PersistentVolumeClaimSpec: storageClassName volumeAttributesClassName volumeMode
PersistentVolumeClaimStatus: currentVolumeAttributesClassName
PersistentVolumeSpec: volumeAttributesClassName volumeMode
PodDNSConfigOption: value
PodDisruptionBudgetSpec: unhealthyPodEvictionPolicy
PodFailurePolicyOnExitCodesRequirement: containerName
PodResourceClaim: resourceClaimName resourceClaimTemplateName
PodResourceClaimStatus: resourceClaimName
PodSchedulingGroup: podGroupName
PodSecurityContext: fsGroupChangePolicy seLinuxChangePolicy supplementalGroupsPolicy
PodSpec: hostnameOverride preemptionPolicy runtimeClassName
PortStatus IngressPortStatus: error
Preconditions: resourceVersion uid
PriorityClass: preemptionPolicy
ResourceHealth: message
ResourceSliceSpec Device: nodeName
Rule: scope
RuleWithOperations NamedRuleWithOperations: scope
SecurityContext: procMount
ServicePort: appProtocol
ServiceReference: path
ServiceSpec: internalTrafficPolicy ipFamilyPolicy loadBalancerClass trafficDistribution
LoadBalancerIngress: ipMode
StorageClass: reclaimPolicy volumeBindingMode
SuccessPolicyRule: succeededIndexes
TopologySpreadConstraint: nodeAffinityPolicy nodeTaintsPolicy
TypedLocalObjectReference: apiGroup
TypedObjectReference: apiGroup namespace
Validation ValidationRule: reason
VolumeAttachmentSource: persistentVolumeName
VolumeMount: mountPropagation recursiveReadOnly
VolumeMountStatus: recursiveReadOnly
WebhookClientConfig: url
WindowsSecurityContextOptions: gmsaCredentialSpec gmsaCredentialSpecName runAsUserName
""")

# Named Go types for use in type errors, by `Kind.field`.
NAMED_TYPES: Mapping[str, str] = dict(
    line.split()
    for line in """
Container.imagePullPolicy v1.PullPolicy
Container.terminationMessagePolicy v1.TerminationMessagePolicy
Container.restartPolicy v1.ContainerRestartPolicy
ContainerPort.protocol v1.Protocol
ServicePort.protocol v1.Protocol
EndpointPort.protocol v1.Protocol
NetworkPolicyPort.protocol v1.Protocol
PodSpec.restartPolicy v1.RestartPolicy
PodSpec.dnsPolicy v1.DNSPolicy
PodSpec.preemptionPolicy v1.PreemptionPolicy
PodStatus.phase v1.PodPhase
PodStatus.qosClass v1.PodQOSClass
PodCondition.type v1.PodConditionType
PodCondition.status v1.ConditionStatus
NodeCondition.type v1.NodeConditionType
NodeCondition.status v1.ConditionStatus
DeploymentCondition.type v1.DeploymentConditionType
DeploymentCondition.status v1.ConditionStatus
JobCondition.type v1.JobConditionType
JobCondition.status v1.ConditionStatus
Condition.status v1.ConditionStatus
NodeAddress.type v1.NodeAddressType
NamespaceStatus.phase v1.NamespacePhase
NamespaceSpec.finalizers []v1.FinalizerName
ServiceSpec.type v1.ServiceType
ServiceSpec.sessionAffinity v1.ServiceAffinity
ServiceSpec.externalTrafficPolicy v1.ServiceExternalTrafficPolicy
ServiceSpec.internalTrafficPolicy v1.ServiceInternalTrafficPolicy
ServiceSpec.ipFamilies []v1.IPFamily
ServiceSpec.ipFamilyPolicy v1.IPFamilyPolicy
Taint.effect v1.TaintEffect
Toleration.effect v1.TaintEffect
Toleration.operator v1.TolerationOperator
NodeSelectorRequirement.operator v1.NodeSelectorOperator
LabelSelectorRequirement.operator v1.LabelSelectorOperator
Secret.type v1.SecretType
PersistentVolumeClaimSpec.accessModes []v1.PersistentVolumeAccessMode
PersistentVolumeClaimSpec.volumeMode v1.PersistentVolumeMode
PersistentVolumeSpec.accessModes []v1.PersistentVolumeAccessMode
PersistentVolumeSpec.volumeMode v1.PersistentVolumeMode
PersistentVolumeSpec.persistentVolumeReclaimPolicy v1.PersistentVolumeReclaimPolicy
PersistentVolumeSpec.capacity v1.ResourceList
ResourceRequirements.limits v1.ResourceList
ResourceRequirements.requests v1.ResourceList
VolumeResourceRequirements.limits v1.ResourceList
VolumeResourceRequirements.requests v1.ResourceList
NodeStatus.capacity v1.ResourceList
NodeStatus.allocatable v1.ResourceList
ResourceQuotaSpec.hard v1.ResourceList
LimitRangeItem.type v1.LimitType
EmptyDirVolumeSource.medium v1.StorageMedium
HostPathVolumeSource.type v1.HostPathType
HTTPGetAction.scheme v1.URIScheme
DeploymentStrategy.type v1.DeploymentStrategyType
DaemonSetUpdateStrategy.type v1.DaemonSetUpdateStrategyType
StatefulSetUpdateStrategy.type v1.StatefulSetUpdateStrategyType
StatefulSetSpec.podManagementPolicy v1.PodManagementPolicyType
JobSpec.completionMode v1.CompletionMode
CronJobSpec.concurrencyPolicy v1.ConcurrencyPolicy
NetworkPolicySpec.policyTypes []v1.PolicyType
HTTPIngressPath.pathType v1.PathType
EndpointSlice.addressType v1.AddressType
ObjectMeta.uid types.UID
OwnerReference.uid types.UID
ObjectReference.uid types.UID
Capabilities.add []v1.Capability
Capabilities.drop []v1.Capability
SecurityContext.procMount v1.ProcMountType
""".strip().splitlines()
)
