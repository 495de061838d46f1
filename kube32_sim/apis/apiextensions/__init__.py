"""apiextensions.k8s.io: CustomResourceDefinitions and the resource types that they define.

`validation` checks a definition. `structural` prunes, defaults and validates custom objects against its schema.
"""
