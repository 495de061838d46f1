"""Compare requests with what real kube32 accepts: `--strict` rejects the differences, and the default mode warns.

`served.py` describes the requests that each firmware supports, `surface.py` the limits of all, and `fields.py` what a
firmware does with each field of an object.
The resource table is unchanged, so controllers can still use every type.
"""
