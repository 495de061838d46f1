"""Compare requests with what real kube32 accepts: `--strict` rejects the differences, and the default mode warns.

`surface.py` describes what kube32 supports. The resource table is unchanged, so controllers can still use every type.
"""
