# Known differences in object content, by category:
#   not implemented  The simulator should behave as upstream does, but does not yet.
#   intended         A deliberate choice, such as not reproducing upstream's bugs, Go internals or random order.
#   version          A change between 1.34 and 1.36. The reason names the Go function or other evidence.
# `rewordings` are substitutions in the field errors of both servers. `differences` have the fields of `KnownDifference`.
# The comparison fails if no response needs an entry. An entry that the generated requests do not reach has an `example`:
# a `kind` from samples.yaml and the `setup` steps of a scenario template (see protocol/scenario.py).

not implemented:
  rewordings:
  - reason: Errors about immutable specs do not end with a diff of Go's internal structs.
    pattern: '((previously negative\)|bound claims|after creation|may not be changed))\n.*'
    replacement: '\1'
  - reason: The simulator uses cel-cpp, whose parser words its errors differently from cel-go's.
    pattern: '(compilation failed): .*Syntax error.*'
    replacement: '\1'
    example:
      kind: admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy
      setup:
      - {do: POST $collection, base: sample, body: {spec: {validations: [{expression: "a{"}]}}}
  - reason: Upstream shortens overlong keys of device attributes and capacities in paths.
    pattern: '(attributes|capacity)\[[x.]{96,}\]'
    replacement: '\1[long]'
    example:
      kind: resource.k8s.io/v1/ResourceSlice
      setup:
      - do: POST $collection
        base: sample
        body:
          spec:
            devices:
            - name: a
              attributes:
                xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx: {version: a}
  - reason: Go escapes HTML characters in a string of a named type. The simulator escapes them only in lists and objects.
    pattern: '\\u003c'
    replacement: <
  - reason: Decoding drops most empty lists, maps and byte strings, so errors show them as null.
    pattern: '(value: |":)(\[\]|\{\}|""(?=: PEM))'
    replacement: '\1null'
  differences:
  - reason: The simulator does not parse the JSONPath of a type-checking warning, which only controllers write.
    real: 'expressionWarnings.*invalid JSONPath'
    example:
      kind: admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy
      setup:
      - {do: POST $collection, base: sample}
      - {do: PATCH $object/status, body: {status: {typeChecking: {expressionWarnings: [{fieldRef: "spec[", warning: a}]}}}}
  - reason: Generic metadata errors always come first. Upstream mixes them with other errors for some kinds.
    request: ^P(UT|ATCH)|/(apiservices|customresourcedefinitions|events.k8s.io|resourceclaim)
    path: ^errors.order
    simulated: ^\w+ metadata\.
  - reason: Fields of disabled features are dropped before ownership is recorded, so nobody owns them.
    request: '"(stopSignal|clusterTrustBundle|podCertificate|deprecatedTopology)"'
    path: ^body.metadata.(managedFields|generation)
  - reason: Upstream serializes a missing API group as null, and records the writer as its owner.
    path: f:dataSourceRef.f:apiGroup$
  - reason: Decoding drops empty lists and maps. Upstream rejects these fields even if they are empty.
    request: '"(overhead|dependencies|parameters|data|binaryData)":\{\}|ephemeralContainers.*(":\[\]|"(limits|requests)":\{\})|"claims":\[\]'
    real: Pod Overhead set|dependencies is not|^parameters is|when `immutable` is set|cannot be set for an Ephemeral|claims may not be set
    example:
      kind: v1/Pod
      setup:
      - {do: POST $collection, base: sample, body: {spec: {overhead: {}}}}
  - reason: Upstream skips the syntax check of a data source's group if the claim had one. Any change is rejected anyway.
    request: ^PUT \S*/persistentvolumeclaims/
    response: spec is immutable
    simulated: spec.dataSource(Ref)?.apiGroup
    example:
      kind: v1/PersistentVolumeClaim
      setup:
      - {do: POST $collection, base: sample, body: {spec: {dataSourceRef: {apiGroup: example.com, kind: A, name: a}}}}
      - {do: PUT $object, base: current, body: {spec: {dataSource: {apiGroup: A_b}, dataSourceRef: {apiGroup: A_b}}}}
  - reason: Upstream checks the name of a signing request only once, and only if nothing else is wrong.
    request: /certificatesigningrequests
    response: code=422
    simulated: 'metadata.(name|generateName): .* may not'
    example:
      kind: certificates.k8s.io/v1/CertificateSigningRequest
      setup:
      - {do: POST $collection, base: sample, body: {metadata: {name: a%b}, spec: {signerName: ""}}}
  - reason: Decoding drops these empty values. Upstream does not store them either, but first counts them as a change.
    request: '(/(\w*roles|endpointslices|limitranges|csinodes|\w+webhookconfigurations|flowschemas|resourceclaim\w+)\b.*(":\[\]|"(min|max\w*|default\w*|matchLabels)":\{\}|"caBundle":""))'
    path: ^body.metadata.(managedFields|generation)
  - reason: The simulator does not aggregate APIs, and reports that when an APIService is created.
    simulated: NotForwarded
  - reason: API Priority and Fairness is not simulated, so nothing sets the conditions of a FlowSchema.
    request: /flowschemas
    real: Dangling
  - reason: Upstream stores this policy for an ExternalName Service but hides it on most reads. The simulator drops it.
    request: '"type":"ExternalName"'
    path: managedFields|internalTrafficPolicy
    example:
      kind: v1/Service
      setup:
      - {do: POST $collection, base: sample, body: {spec: {type: ExternalName, externalName: example.com, internalTrafficPolicy: Local}}}
      - {do: PUT $object, base: current, query: {dryRun: All}, body: {metadata: {labels: {a: b}}}}
  - reason: Upstream skips the syntax check of a stored cluster IP, so a repeated "None" gets one error instead of two.
    request: ^PUT .*"clusterIPs":\["None",
    simulated: 'Invalid value: "None": must be a valid IP'
  - reason: Upstream validates the node ports that it has just allocated, which adds an error to a duplicate port.
    real: 'nodePort: Duplicate value: 30000'

intended:
  rewordings:
  - reason: Errors show large values as API JSON, not as Go's internal structs.
    pattern: ' (spec|spec\.template(?:\.spec)?|status\.allocation): Invalid value: \{.*\}(: field is immutable)'
    replacement: ' \1\2'
  - reason: Errors show a device ID as text and an attribute as API JSON. Upstream's ID has only empty fields.
    pattern: ' (status\.devices\[\d+\]|\S+\.attributes\[.*\])(?:\.deviceID)?: (\w+ value): (\{.*\}|".+")'
    replacement: ' \1: \2'
  differences:
  - reason: Go iterates over maps, such as resource lists and sets of metric sources or new gates, in random order.
    path: ^(errors|warnings).order
    real: &resource '^(\w+ )?\S*\.(limits|requests|hard|used|max|min|default|defaultRequest|maxLimitRequestRatio)(\[|:)|[dD]ata\[|given metric source only|new scheduling gate|status.(capacity|allocat)'
    simulated: *resource
    random: true
  - reason: Go iterates over a StatefulSet's claim templates in random order when it adds their volumes.
    request: /statefulsets
    path: ^errors
    real: &claim '^None|volumes\[[0-3]\].(name|persistentVolumeClaim.claimName): (Required|Invalid)'
    simulated: *claim
    random: true
  - reason: The simulator omits an internal error that only repeats that an address is invalid.
    real: '^InternalError .*dual stack with error'
  - reason: Upstream fails to update managedFields if a Secret reference lacks its name, which is the list's key.
    request: '/serviceaccounts.*"secrets":\[(\{[^}]*\},)*\{(?![^}]*"name":"[^"])'
    path: managedFields
  - reason: Upstream's dry runs do not check the range of a node port, and word the error for an address differently.
    request: '/services\?dryRun.*"((healthCheckN|n)odePort":-?[1-9]|clusterIP":"\d)'
    path: ^errors$
    example:
      kind: v1/Service
      setup:
      - {do: POST $collection, base: sample, query: {dryRun: All}, body: {spec: {type: NodePort, ports: [{port: 80, nodePort: 1}]}}}

version:
  rewordings:
  - reason: 1.36 names the pod spec if the template of a suspended Job changes (validatePodTemplateUpdate).
    pattern: 'spec.template.spec(: field is immutable)'
    replacement: 'spec.template\1'
  - reason: 1.36 adds a device taint effect (validateDeviceTaint).
    pattern: '"NoExecute", "NoSchedule", "None"$'
    replacement: '"NoExecute", "NoSchedule"'
    example:
      kind: resource.k8s.io/v1/ResourceSlice
      setup:
      - {do: POST $collection, base: sample, body: {spec: {devices: [{name: a, taints: [{key: a, effect: Other}]}]}}}
  - reason: 1.36 counts the length of labels in bytes (content.IsLabelKey, IsLabelValue).
    pattern: no more than 63 characters
    replacement: no more than 63 bytes
  - reason: 1.36 renames qualified names (content.IsLabelKey).
    pattern: a qualified name must
    replacement: a valid label key must
  - reason: 1.36 adds a restart action (validateContainerRestartPolicy).
    pattern: '"Restart"$'
    replacement: '"Restart", "RestartAllContainers"'
  - reason: 1.36 rewords an error (validateResizePolicy).
    pattern: "'NotRequired' when `"
    replacement: "'NotRequired' when pod `"
  - reason: 1.36 fixes a path (validatePodResourceClaimStatuses).
    pattern: '(resourceClaimStatuses\[\d+\]).resourceClaimName'
    replacement: '\1.name'
  - reason: 1.36 reports a duplicate in a DRA list at the item instead of its key (validateSet).
    pattern: '((devices\.requests|firstAvailable|reservedFor|devices)\[\d+\])\.(name|uid)(: Duplicate)'
    replacement: '\1\4'
  - reason: 1.36 fixes a RuntimeClass path (validateTolerations).
    pattern: tolerations\.tolerations
    replacement: tolerations
  - reason: 1.36 rewords errors (ValidateStorageClassUpdate).
    pattern: '^\w+ (parameters|provisioner|reclaimPolicy): (Forbidden: updates to \w+ are forbidden\.|.*: field is immutable)'
    replacement: '\1 is immutable'
  - reason: 1.36 rewords errors (validateHorizontalPodAutoscalerSpec).
    pattern: '^\w+ spec.maxReplicas: .* greater than (0|or equal to 1)$'
    replacement: maxReplicas must be positive
  - reason: 1.36 rewords an error (ValidateRuntimeClass).
    pattern: '^\w+ handler: Invalid value: "": a lowercase.*'
    replacement: 'FieldValueRequired handler: Required value'
  - reason: 1.36 rewords an error (ValidateJobStatusUpdate).
    pattern: '^\w+ status.startTime: .* for unsuspended job.*'
    replacement: startTime is immutable
  differences:
  - reason: 1.36 does not validate the immutable spec again (ValidateResourceClaimUpdate).
    request: ^PUT \S*/resourceclaims/
    real: ^\w+ spec\.devices
  - reason: 1.36 changes when, and which parts of, a suspended Job's template can be updated (validatePodTemplateUpdate).
    request: '/jobs/.*"suspend":true'
    path: ^errors$
    real: &template '^None|spec.template: field is immutable'
    simulated: *template
    example:
      kind: batch/v1/Job
      setup:
      - {do: POST $collection, base: sample, body: {spec: {suspend: true}}}
      - do: PATCH $object
        body: {spec: {suspend: true, template: {spec: {containers: [{name: web, image: "web:1", resources: {requests: {cpu: "1"}}}]}}}}
  - reason: 1.36 allows restart rules for sidecars (validateInitContainerRestartPolicy).
    real: restartPolicyRules are not allowed for init
    example:
      kind: v1/Pod
      setup:
      - do: POST $collection
        base: sample
        body: {spec: {initContainers: [{name: a, image: a, restartPolicy: Always, restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [1]}}]}]}}
  - reason: 1.36 validates the attacher once, and also on update (ValidateVolumeAttachment).
    request: /volumeattachments
    path: ^errors
    real: &attacher '^None|spec.(attacher|source.persistentVolumeName):'
    simulated: *attacher
  - reason: 1.36 validates the attacher first (validateVolumeAttachmentSpec).
    path: ^errors.order
    simulated: spec.attacher
    example:
      kind: storage.k8s.io/v1/VolumeAttachment
      setup:
      - {do: POST $collection, base: sample, body: {spec: {attacher: A_b, nodeName: ""}}}
  - reason: 1.36 does not apply the name rules of these kinds to generateName on update (ValidateUpdate).
    request: ^PUT \S*/(replicationcontrollers|networkpolicies)/
    real: metadata.generateName
    example:
      kind: v1/ReplicationController
      setup:
      - {do: POST $collection, base: sample}
      - {do: PUT $object, base: current, body: {metadata: {generateName: A_b}}}
  - reason: 1.36 allows several requests per container and resource (validatePodExtendedResourceClaimStatus).
    path: ^errors$
    real: '^None|requestMappings\[\d+\].\w+: Duplicate'
    simulated: '^None|requestMappings\[\d+\].requestName: Duplicate'
    example:
      kind: v1/Pod
      setup:
      - {do: POST $collection, base: sample}
      - do: PATCH $object/status
        body:
          status:
            extendedResourceClaimStatus:
              resourceClaimName: a
              requestMappings:
              - {containerName: web, resourceName: example.com/gpu, requestName: a}
              - {containerName: web, resourceName: example.com/gpu, requestName: b}
  - reason: 1.36 applies restart rules to the status of init containers (ValidateInitContainerStateTransition).
    simulated: 'initContainerStatuses\[\d+\].state: Forbidden'
    example:
      kind: v1/Pod
      setup:
      - {do: POST $collection, base: sample, body: {spec: {initContainers: [{name: a, image: a, restartPolicy: Never}]}}}
      - {do: PATCH $object/status, body: {status: {initContainerStatuses: [{name: a, state: {terminated: {exitCode: 1}}}]}}}
      - {do: PATCH $object/status, body: {status: {initContainerStatuses: [{name: a, state: {running: {}}}]}}}
  - reason: 1.36 can resize pods that have pod-level resources (ValidatePodResize).
    response: pods with pod-level resources cannot be resized
    path: ^errors$
    example:
      kind: v1/Pod
      setup:
      - {do: POST $collection, base: sample, body: {spec: {resources: {requests: {cpu: "1"}}}}}
      - {do: PATCH $object/resize, body: {spec: {resources: {requests: {cpu: "2"}}}}}
  - reason: 1.36 validates counters per slice, and no longer allows them next to devices (validateResourceSliceSpec).
    request: /resourceslices
    path: ^errors$
    real: ^None|(shared|consumes)Counters
    simulated: ^None|(shared|consumes)Counters
  - reason: 1.36 rewords and moves errors about device attributes (validateMap, validateQualifiedName, validateDeviceAttribute).
    request: /resource.k8s.io/
    path: ^errors
    real: &dra '^None|\.(attributes|capacity)(\[.*\])?: |Attribute: '
    simulated: *dra
  - reason: 1.36 does not look into a request that has both of its alternative fields (validateDeviceRequest).
    request: '/resourceclaim(?=.*"exactly":\{).*"firstAvailable":\['
    real: \.(exactly|firstAvailable)
  - reason: 1.36 validates updates of these kinds once instead of twice (ValidateUpdate).
    request: ^P(UT|ATCH) \S*/(persistentvolumeclaims|replicationcontrollers|networkpolicies|(cluster)?role(binding)?s|csinodes|volumeatt\w+|deviceclasses|resourceclaimtemplates)/
    path: ^errors.repeated
    simulated: ^None
  - reason: 1.36 reports an empty driver name only as missing (ValidateCSIDriverName).
    real: '(driver|attacher|drivers\[\d+\]\.name): Invalid value: "": a lowercase'
  - reason: 1.36 checks the restart rules and resize policies of all init containers (validateInitContainers).
    simulated: initContainers.*(must specify restartPolicy when|restartPolicyRules\[|for non-sidecar initContainers)
  - reason: 1.36 rejects a resize that adds other resources to an empty list (dropCPUMemoryUpdates).
    request: /resize
    simulated: only cpu and memory resources are mutable$
  - reason: 1.36 has new warnings (GetWarningsForService, and WarningsOnCreate of CSIDriver and ResourceQuota).
    path: ^warnings$
    simulated: (externalIPs|"PreferClose") is deprecated|serviceAccountTokenInSecrets is unset|^ResourceQuota .* should be less
  - reason: 1.36 has no Secrets column (printServiceAccount).
    request: /serviceaccounts
    path: ^body.(items.\d+.)?(columnDefinitions|rows.\d+.cells)$
  - reason: 1.36 appends the architecture to the kernel version (printNode).
    request: /nodes
    path: cells.8$
    simulated: \)$
  - reason: 1.36 ignores the status in writes to a ServiceCIDR itself, and tracks ownership accordingly (GetResetFields).
    request: /servicecidrs
    path: ^body.(status|metadata.managedFields)
    example:
      kind: networking.k8s.io/v1/ServiceCIDR
      setup:
      - do: POST $collection
        base: sample
        query: {dryRun: All}
        body: {status: {conditions: [{type: A, status: "True", reason: A, message: a, lastTransitionTime: "2001-01-01T00:00:00Z"}]}}
