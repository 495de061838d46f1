"""Kubernetes' controllers and scheduler.

The `kubernetes` profile runs all of them. Firmware 0.2 runs those for workloads, disruption budgets and taints, and its
`WorkloadRules` say where they depart from Kubernetes. So a change here can affect boards too.

Follows `pkg/controller` of Kubernetes 1.36. The scheduler follows `pkg/scheduler`.
"""
