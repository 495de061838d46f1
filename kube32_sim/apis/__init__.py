"""Defaults, validation and printer columns of the built-in kinds, by API group.

May import `apimachinery`, `fault_kinds` and `version`.
"""
