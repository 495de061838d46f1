"""admissionregistration.k8s.io: webhook configurations, admission policies and their bindings.

Follows `pkg/apis/admissionregistration` and `pkg/registry/admissionregistration` of Kubernetes 1.36.
"""

ADMISSION_GROUP = "admissionregistration.k8s.io"
REVIEW_VERSIONS = ("v1", "v1beta1")  # supported AdmissionReview versions
DRY_RUN_SIDE_EFFECTS = ("None", "NoneOnDryRun")  # sideEffects values that allow calls during a dry run
