"""apiextensions.k8s.io: CustomResourceDefinitions and the resource types that they define.

Follows `staging/src/k8s.io/apiextensions-apiserver/pkg/apis/apiextensions`,
`staging/src/k8s.io/apiextensions-apiserver/pkg/registry` and
`staging/src/k8s.io/apiextensions-apiserver/pkg/controller` of Kubernetes 1.36.

`validation` checks a definition. `structural` prunes, defaults and validates custom objects against its schema.
"""
