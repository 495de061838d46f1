"""kube-scheduler's default plugins.

Follows `pkg/scheduler/framework/plugins` of Kubernetes 1.36.

A pre-filter returns a reason to reject the pod on every node, or "". A filter yields `Rejection`s. A score plugin
returns 0 to 100 for each feasible node and any value for the others, or None to skip the pod.
"""
