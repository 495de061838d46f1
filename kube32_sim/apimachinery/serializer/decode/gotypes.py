"""Details of the k8s.io/api Go types that the OpenAPI definitions omit, mainly which fields are pointers.

A pointer keeps its zero value when serialized (`replicas: 0`), but a plain optional field is omitted (`hostNetwork:
false`). A non-pointer struct is always serialized (`status: {}`). Each table lists exceptions by kind and field name.
They affect only zero values and the wording of type errors.
"""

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
LimitedPriorityLevelConfiguration: limitResponse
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
ContainerRestartRule: action
ContainerRestartRuleOnExitCodes: operator
ValidatingAdmissionPolicyBindingSpec: policyName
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
AdmissionResponse: patchType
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
DeviceRequestAllocationResult AllocatedDeviceStatus: shareID
Endpoint: hostname nodeName zone
EndpointAddress: nodeName
EndpointPort: appProtocol
discovery.EndpointPort: name protocol
GRPCAction: service
GlusterfsPersistentVolumeSource: endpointsNamespace
HPAScalingRules: selectPolicy
HostPathVolumeSource: type
HTTPIngressPath: pathType
ISCSIPersistentVolumeSource ISCSIVolumeSource: initiatorName
IngressClassParametersReference: apiGroup namespace scope
IngressSpec: ingressClassName
JSONSchemaProps: $ref x-kubernetes-list-type x-kubernetes-map-type
JobSpec: completionMode managedBy podReplacementPolicy
JobStatus: failedIndexes
LeaseSpec: holderIdentity preferredHolder strategy
Lifecycle: stopSignal
LocalVolumeSource: fsType
MatchResources: matchPolicy
MutatingAdmissionPolicySpec: failurePolicy
ValidatingAdmissionPolicySpec: failurePolicy
MutatingWebhook: failurePolicy matchPolicy reinvocationPolicy sideEffects
ValidatingWebhook: failurePolicy matchPolicy sideEffects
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
DeleteOptions: propagationPolicy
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

# Named Go types for use in type errors, each with its fields as `Kind.field` or `group.Kind.field`.
_FIELDS_BY_TYPE = _parse_table("""
map[v1.QualifiedName]resource.Quantity: CapacityRequirements.requests DeviceRequestAllocationResult.consumedCapacity
map[v1.QualifiedName]v1.DeviceAttribute: Device.attributes
map[v1.QualifiedName]v1.DeviceCapacity: Device.capacity
map[v1.ResourceName]v1.ClaimResourceStatus: PersistentVolumeClaimStatus.allocatedResourceStatuses
map[string]v1.ExtraValue: CertificateSigningRequestSpec.extra
v1.ResourceList: Overhead.podFixed
[]types.UID: UncountedTerminatedPods.failed UncountedTerminatedPods.succeeded
[]v1.Capability: Capabilities.add Capabilities.drop
[]v1.FinalizerName: NamespaceSpec.finalizers
[]v1.IPFamily: ServiceSpec.ipFamilies
[]v1.KeyUsage: CertificateSigningRequestSpec.usages
[]v1.OperationType: NamedRuleWithOperations.operations RuleWithOperations.operations
[]v1.PersistentVolumeAccessMode: PersistentVolumeClaimSpec.accessModes PersistentVolumeClaimStatus.accessModes
[]v1.PersistentVolumeAccessMode: PersistentVolumeSpec.accessModes
[]v1.PolicyType: NetworkPolicySpec.policyTypes
[]v1.ResourceQuotaScope: ResourceQuotaSpec.scopes
[]v1.UniqueVolumeName: NodeStatus.volumesInUse
[]v1.ValidationAction: ValidatingAdmissionPolicyBindingSpec.validationActions
[]v1.VolumeLifecycleMode: CSIDriverSpec.volumeLifecycleModes
types.UID: ConfigMapNodeConfigSource.uid DeviceRequestAllocationResult.shareID ObjectMeta.uid ObjectReference.uid
types.UID: OwnerReference.uid Preconditions.uid ResourceClaimConsumerReference.uid StatusDetails.uid
types.UID: AdmissionRequest.uid AdmissionResponse.uid ConversionRequest.uid ConversionResponse.uid
v1.APIServiceConditionType: APIServiceCondition.type
v1.AddressType: EndpointSlice.addressType
v1.AllocationConfigSource: DeviceAllocationConfiguration.source
v1.AppArmorProfileType: AppArmorProfile.type
v1.AzureDataDiskCachingMode: AzureDiskVolumeSource.cachingMode
v1.AzureDataDiskKind: AzureDiskVolumeSource.kind
v1.CauseType: StatusCause.reason
v1.CompletionMode: JobSpec.completionMode
v1.ComponentConditionType: ComponentCondition.type
v1.ConcurrencyPolicy: CronJobSpec.concurrencyPolicy
v1.ConditionStatus: APIServiceCondition.status CertificateSigningRequestCondition.status ComponentCondition.status
v1.ConditionStatus: Condition.status CustomResourceDefinitionCondition.status DaemonSetCondition.status
v1.ConditionStatus: DeploymentCondition.status FlowSchemaCondition.status HorizontalPodAutoscalerCondition.status
v1.ConditionStatus: JobCondition.status NamespaceCondition.status NodeCondition.status
v1.ConditionStatus: PersistentVolumeClaimCondition.status PodCondition.status
v1.ConditionStatus: PodFailurePolicyOnPodConditionsPattern.status PriorityLevelConfigurationCondition.status
v1.ConditionStatus: ReplicaSetCondition.status ReplicationControllerCondition.status StatefulSetCondition.status
v1.ContainerRestartPolicy: Container.restartPolicy EphemeralContainer.restartPolicy
v1.ContainerRestartRuleAction: ContainerRestartRule.action
v1.ContainerRestartRuleOnExitCodesOperator: ContainerRestartRuleOnExitCodes.operator
v1.ConversionStrategyType: CustomResourceConversion.strategy
v1.CoordinatedLeaseStrategy: LeaseSpec.strategy
v1.CustomResourceDefinitionConditionType: CustomResourceDefinitionCondition.type
v1.DNSPolicy: PodSpec.dnsPolicy
v1.DaemonSetConditionType: DaemonSetCondition.type
v1.DaemonSetUpdateStrategyType: DaemonSetUpdateStrategy.type
v1.DeletionPropagation: DeleteOptions.propagationPolicy
v1.DeploymentConditionType: DeploymentCondition.type
v1.DeploymentStrategyType: DeploymentStrategy.type
v1.DeviceAllocationMode: DeviceSubRequest.allocationMode ExactDeviceRequest.allocationMode
v1.DeviceTaintEffect: DeviceTaint.effect DeviceToleration.effect
v1.DeviceTolerationOperator: DeviceToleration.operator
v1.FSGroupPolicy: CSIDriverSpec.fsGroupPolicy
v1.FailurePolicyType: MutatingAdmissionPolicySpec.failurePolicy MutatingWebhook.failurePolicy
v1.FailurePolicyType: ValidatingAdmissionPolicySpec.failurePolicy ValidatingWebhook.failurePolicy
v1.FieldSelectorOperator: FieldSelectorRequirement.operator
v1.FieldValueErrorReason: ValidationRule.reason
v1.FlowDistinguisherMethodType: FlowDistinguisherMethod.type
v1.FlowSchemaConditionType: FlowSchemaCondition.type
v1.FullyQualifiedName: DeviceConstraint.distinctAttribute DeviceConstraint.matchAttribute
v1.HostPathType: HostPathVolumeSource.type
v1.IPFamilyPolicy: ServiceSpec.ipFamilyPolicy
v1.JSONSchemaURL: JSONSchemaProps.$schema
v1.JobConditionType: JobCondition.type
v1.LabelSelectorOperator: LabelSelectorRequirement.operator
v1.LimitResponseType: LimitResponse.type
v1.LimitType: LimitRangeItem.type
v1.LoadBalancerIPMode: LoadBalancerIngress.ipMode
v1.ManagedFieldsOperationType: ManagedFieldsEntry.operation
v1.MatchPolicyType: MatchResources.matchPolicy MutatingWebhook.matchPolicy ValidatingWebhook.matchPolicy
v1.MountPropagationMode: VolumeMount.mountPropagation
v1.NamespaceConditionType: NamespaceCondition.type
v1.NamespacePhase: NamespaceStatus.phase
v1.NodeAddressType: NodeAddress.type
v1.NodeConditionType: NodeCondition.type
v1.NodeInclusionPolicy: TopologySpreadConstraint.nodeAffinityPolicy TopologySpreadConstraint.nodeTaintsPolicy
v1.NodePhase: NodeStatus.phase
v1.NodeSelectorOperator: NodeSelectorRequirement.operator
v1.OSName: PodOS.name
v1.ParameterNotFoundActionType: ParamRef.parameterNotFoundAction
v1.PatchType: AdmissionResponse.patchType Mutation.patchType
v1.PathType: HTTPIngressPath.pathType
v1.PersistentVolumeClaimConditionType: PersistentVolumeClaimCondition.type
v1.PersistentVolumeClaimModifyVolumeStatus: ModifyVolumeStatus.status
v1.PersistentVolumeClaimPhase: PersistentVolumeClaimStatus.phase
v1.PersistentVolumeClaimRetentionPolicyType: StatefulSetPersistentVolumeClaimRetentionPolicy.whenDeleted
v1.PersistentVolumeClaimRetentionPolicyType: StatefulSetPersistentVolumeClaimRetentionPolicy.whenScaled
v1.PersistentVolumeMode: PersistentVolumeClaimSpec.volumeMode PersistentVolumeSpec.volumeMode
v1.PersistentVolumePhase: PersistentVolumeStatus.phase
v1.PersistentVolumeReclaimPolicy: PersistentVolumeSpec.persistentVolumeReclaimPolicy StorageClass.reclaimPolicy
v1.PodConditionType: PodCondition.type PodFailurePolicyOnPodConditionsPattern.type PodReadinessGate.conditionType
v1.PodFSGroupChangePolicy: PodSecurityContext.fsGroupChangePolicy
v1.PodFailurePolicyAction: PodFailurePolicyRule.action
v1.PodFailurePolicyOnExitCodesOperator: PodFailurePolicyOnExitCodesRequirement.operator
v1.PodManagementPolicyType: StatefulSetSpec.podManagementPolicy
v1.PodPhase: PodStatus.phase
v1.PodQOSClass: PodStatus.qosClass
v1.PodReplacementPolicy: JobSpec.podReplacementPolicy
v1.PodResizeStatus: PodStatus.resize
v1.PodSELinuxChangePolicy: PodSecurityContext.seLinuxChangePolicy
v1.PreemptionPolicy: PodSpec.preemptionPolicy PriorityClass.preemptionPolicy
v1.PriorityLevelConfigurationConditionType: PriorityLevelConfigurationCondition.type
v1.PriorityLevelEnablement: PriorityLevelConfigurationSpec.type
v1.ProcMountType: SecurityContext.procMount
v1.Protocol: ContainerPort.protocol EndpointPort.protocol IngressPortStatus.protocol NetworkPolicyPort.protocol
v1.Protocol: PortStatus.protocol ServicePort.protocol
v1.PullPolicy: Container.imagePullPolicy EphemeralContainer.imagePullPolicy ImageVolumeSource.pullPolicy
v1.QualifiedName: NodeAllocatableResourceMapping.capacityKey
v1.RecursiveReadOnlyMode: VolumeMount.recursiveReadOnly VolumeMountStatus.recursiveReadOnly
v1.ReinvocationPolicyType: MutatingAdmissionPolicySpec.reinvocationPolicy MutatingWebhook.reinvocationPolicy
v1.ReplicaSetConditionType: ReplicaSetCondition.type
v1.ReplicationControllerConditionType: ReplicationControllerCondition.type
v1.RequestConditionType: CertificateSigningRequestCondition.type
v1.ResourceHealthStatus: ResourceHealth.health
v1.ResourceID: ResourceHealth.resourceID
v1.ResourceName: ContainerResizePolicy.resourceName ContainerResourceMetricSource.name
v1.ResourceName: ContainerResourceMetricStatus.name ResourceMetricSource.name ResourceMetricStatus.name
v1.ResourceName: ResourceStatus.name
v1.ResourceQuotaScope: ScopedResourceSelectorRequirement.scopeName
v1.ResourceResizeRestartPolicy: ContainerResizePolicy.restartPolicy
v1.ResourceScope: CustomResourceDefinitionSpec.scope
v1.RestartPolicy: PodSpec.restartPolicy
v1.ScopeSelectorOperator: ScopedResourceSelectorRequirement.operator
v1.ScopeType: NamedRuleWithOperations.scope RuleWithOperations.scope
v1.SeccompProfileType: SeccompProfile.type
v1.SecretType: Secret.type
v1.ServiceAffinity: ServiceSpec.sessionAffinity
v1.ServiceExternalTrafficPolicy: ServiceSpec.externalTrafficPolicy
v1.ServiceInternalTrafficPolicy: ServiceSpec.internalTrafficPolicy
v1.ServiceType: ServiceSpec.type
v1.SideEffectClass: MutatingWebhook.sideEffects ValidatingWebhook.sideEffects
v1.Signal: ContainerStatus.stopSignal Lifecycle.stopSignal
v1.StatefulSetConditionType: StatefulSetCondition.type
v1.StatefulSetUpdateStrategyType: StatefulSetUpdateStrategy.type
v1.StatusReason: Status.reason Validation.reason
v1.StorageMedium: EmptyDirVolumeSource.medium
v1.SubjectKind: flowcontrol.Subject.kind
v1.SupplementalGroupsPolicy: PodSecurityContext.supplementalGroupsPolicy
v1.TaintEffect: Taint.effect Toleration.effect
v1.TerminationMessagePolicy: Container.terminationMessagePolicy EphemeralContainer.terminationMessagePolicy
v1.TolerationOperator: Toleration.operator
v1.URIScheme: HTTPGetAction.scheme
v1.UnhealthyPodEvictionPolicyType: PodDisruptionBudgetSpec.unhealthyPodEvictionPolicy
v1.UniqueVolumeName: AttachedVolume.name
v1.UnsatisfiableConstraintAction: TopologySpreadConstraint.whenUnsatisfiable
v1.VolumeBindingMode: StorageClass.volumeBindingMode
v2.HPAScalingPolicyType: HPAScalingPolicy.type
v2.HorizontalPodAutoscalerConditionType: HorizontalPodAutoscalerCondition.type
v2.MetricSourceType: MetricSpec.type MetricStatus.type
v2.MetricTargetType: MetricTarget.type
v2.ScalingPolicySelect: HPAScalingRules.selectPolicy
""")
NAMED_TYPES = {field: name for name, fields in _FIELDS_BY_TYPE.items() for field in fields}
