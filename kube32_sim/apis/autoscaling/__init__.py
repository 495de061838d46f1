"""autoscaling: HorizontalPodAutoscaler and Scale.

Follows `pkg/apis/autoscaling` and `pkg/registry/autoscaling` of Kubernetes 1.36.
"""
