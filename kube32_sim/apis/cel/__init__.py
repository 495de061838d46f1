"""CEL support for CRD validation rules, admission policies and match conditions.

`environment` compiles and evaluates expressions, `cost` estimates their cost, and `rules` evaluates the validation
rules of a custom resource. Only `library` imports the third-party parser and type checker.
"""
