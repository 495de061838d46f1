"""The HorizontalPodAutoscaler controller.

Follows `pkg/controller/podautoscaler` of Kubernetes 1.36.
"""
