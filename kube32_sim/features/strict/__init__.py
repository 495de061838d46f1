"""Compare requests with what real kube32 accepts: `--strict` rejects the differences, and the default mode warns.

`surface.py` describes the requests that kube32 supports, and `fields.py` what it does with each field of an object.
The resource table is unchanged, so controllers can still use every type.
"""
