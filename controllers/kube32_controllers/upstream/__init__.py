"""The controllers of the `kubernetes` profile.

Follows `pkg/controller` of Kubernetes 1.36. The scheduler follows `pkg/scheduler`.
"""
