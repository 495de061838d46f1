"""Field ownership (`metadata.managedFields`) and server-side apply.

Follows `staging/src/k8s.io/apimachinery/pkg/util/managedfields` and `vendor/sigs.k8s.io/structured-merge-diff/v6`
of Kubernetes 1.36.

`fieldset` implements FieldsV1 sets, `shapes` describes which fields are atomic, and `compare` diffs objects by shape.
`entries` parses and serializes managedFields. `apply` updates them for an apply, and `update` for any other write.
"""
