"""Pod defaults, validation, state and resource requests.

Follows `pkg/apis/core/v1`, `pkg/registry/core/pod`, `pkg/api/pod` and `staging/src/k8s.io/component-helpers/resource`
of Kubernetes 1.36.
"""

# The fields that hold the terms of an affinity.
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"

# The volumes whose files come from the API.
PROJECTED_VOLUME_TYPES = ("configMap", "secret", "downwardAPI", "projected")
