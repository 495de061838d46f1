"""batch: Job and CronJob.

Follows `pkg/apis/batch` and `pkg/registry/batch` of Kubernetes 1.36.
"""
