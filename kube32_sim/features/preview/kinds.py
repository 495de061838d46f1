"""List the kinds that a preview reads in addition to nodes and pods."""

from kube32_sim.scheduler.kubernetes.model import RELATED_KINDS

OTHER_KINDS = {
    **{kind: group_resource for group_resource, kind in RELATED_KINDS.items()},
    "DaemonSet": ("apps", "daemonsets"),
    "Deployment": ("apps", "deployments"),
    "Job": ("batch", "jobs"),
    "ResourceQuota": ("", "resourcequotas"),
    "RuntimeClass": ("node.k8s.io", "runtimeclasses"),
}
"""The kinds in `ClusterState.objects`, which the scheduler, controllers or admission read."""
