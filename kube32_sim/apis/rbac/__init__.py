"""rbac.authorization.k8s.io: validation, authorization, escalation checks, role aggregation and default roles.

Follows `pkg/apis/rbac`, `pkg/registry/rbac`, `plugin/pkg/auth/authorizer/rbac` and
`pkg/controller/clusterroleaggregation` of Kubernetes 1.36.
"""

GROUP = "rbac.authorization.k8s.io"
