# Accepted differences in object content. A reason that starts with "1.36" is a change since 1.34, verified in the
# source of both releases; it names the Go function. The other entries are deliberate or not deterministic upstream.

# Substitutions in the field errors of both servers.
rewordings:
- reason: Errors about immutable specs do not end with a diff of Go's internal structs.
  pattern: '((previously negative\)|bound claims|after creation|may not be changed))\n.*'
  replacement: '\1'
- reason: Errors show large values as API JSON, not as Go's internal structs.
  pattern: ' (spec|spec\.template|status\.allocation): Invalid value: \{.*\}(: field is immutable)'
  replacement: ' \1\2'
- reason: Go escapes HTML characters in a value unless its type is a plain string. The simulator never does.
  pattern: '\\u003c'
  replacement: <
- reason: Decoding drops most empty lists and maps, so errors show them as null.
  pattern: '(value: |":)(\[\]|\{\})'
  replacement: '\1null'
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

# Fields of `KnownDifference`.
differences:
- reason: Go iterates over resource lists in random order.
  path: ^(errors|warnings).order
  real: &resource '^(\w+ )?\S*\.(limits|requests|hard|used|max|min|default|defaultRequest|maxLimitRequestRatio)(\[\D|:)'
  simulated: *resource
- reason: 1.36 no longer runs create validation before the update validation of these kinds (ValidateUpdate).
  request: ^P(UT|ATCH) \S*/(persistentvolumeclaims|replicationcontrollers|networkpolicies|(cluster)?role(binding)?s|csinodes|volumeatt\w+|deviceclasses)/
  path: ^errors.repeated
  simulated: ^None
- reason: 1.36 reports an empty driver name only as missing (ValidateCSIDriverName).
  real: '(driver|attacher|drivers\[\d+\]\.name): Invalid value: "": a lowercase'
- reason: 1.36 has two more rules for init containers (validateInitContainers).
  simulated: initContainers.*(must specify restartPolicy when|for non-sidecar initContainers)
- reason: 1.36 rejects a resize that adds other resources to an empty list (dropCPUMemoryUpdates).
  request: /resize
  simulated: only cpu and memory resources are mutable$
- reason: 1.36 has new warnings (GetWarningsForService, and WarningsOnCreate of CSIDriver and ResourceQuota).
  path: ^warnings$
  simulated: (externalIPs|"PreferClose") is deprecated|serviceAccountTokenInSecrets is unset|^ResourceQuota .* should be less
- reason: 1.36 has no Secrets column (printServiceAccount).
  request: /serviceaccounts
  path: ^body.(columnDefinitions|rows.\d+.cells)$
- reason: 1.36 appends the architecture to the kernel version (printNode).
  request: /nodes
  path: cells.8$
  simulated: \)$
- reason: 1.36 ignores the status in writes to a ServiceCIDR itself, and tracks ownership accordingly (GetResetFields).
  request: /servicecidrs
  path: ^body.(status|metadata.managedFields)
