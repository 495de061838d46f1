"""The CronJob controller.

Follows `pkg/controller/cronjob` of Kubernetes 1.36.
"""
