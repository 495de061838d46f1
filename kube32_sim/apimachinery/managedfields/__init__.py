"""Who manages which field: `metadata.managedFields`, and server-side apply, which goes by them.

`fieldset` are sets of fields as FieldsV1 writes them; `shapes` says what of an object is owned by itself and what as a
whole; `compare` and `merge` walk objects by their shapes; `entries` reads and writes managedFields; `update` is
what any write does to them, `apply` what an apply does, and `apiserver.registry.field_manager` what one through the
scale subresource does.
"""
