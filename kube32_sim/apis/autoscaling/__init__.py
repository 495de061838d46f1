"""autoscaling: HorizontalPodAutoscaler and Scale."""
