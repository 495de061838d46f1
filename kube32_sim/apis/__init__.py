"""Defaults, validation and printer columns of the built-in kinds, by API group.

Follows `pkg/apis` and `pkg/registry` of Kubernetes 1.36.

May import `apimachinery`, `fault_kinds` and `version`.
"""
