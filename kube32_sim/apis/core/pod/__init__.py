"""Pod defaults, validation, state and resource requests."""

# The fields that hold the terms of an affinity.
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
PREFERRED = "preferredDuringSchedulingIgnoredDuringExecution"

# The volumes whose files come from the API.
PROJECTED_VOLUME_TYPES = ("configMap", "secret", "downwardAPI", "projected")
