"""Field ownership (`metadata.managedFields`) and server-side apply.

`fieldset` implements FieldsV1 sets, `shapes` describes which fields are atomic, and `compare` diffs objects by shape.
`entries` parses and serializes managedFields. `apply` updates them for an apply, and `update` for any other write.
"""
