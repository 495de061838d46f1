"""CEL support for CRD validation rules, admission policies and match conditions.

Follows `staging/src/k8s.io/apiserver/pkg/cel`, `staging/src/k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel`
and `vendor/github.com/google/cel-go` of Kubernetes 1.36.

`environment` compiles and evaluates expressions, `cost` estimates their cost, and `rules` evaluates the validation
rules of a custom resource. Only `library` imports the third-party parser and type checker.

`interpreter` evaluates expressions, because the library's evaluator cannot track cost or be interrupted. Where the
library is not installed, every expression fails to compile, and admission rejects the request whatever the
`failurePolicy` is.
"""
