"""rbac.authorization.k8s.io: validation, authorization, escalation checks, role aggregation and default roles."""

GROUP = "rbac.authorization.k8s.io"
