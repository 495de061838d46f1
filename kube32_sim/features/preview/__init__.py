"""Predict what applying manifests, or losing nodes, would do to a cluster, without changing it.

`source` reads the cluster, `cluster_copy` runs a temporary copy of it, `questions` change that copy and observe it,
and `output` formats their answers. `scheduling` runs the scheduler alone, for the searches whose results the copy
confirms. `resource` serves SchedulingPreview.

`accounting` checks a closed list of risks that the copy cannot show. A check calls `cluster.warnings.add` with one of
the kinds in `warnings`, and only `output` turns those into text.

`cluster/preview.py` gives the copy the API of an ordinary cluster, but its controllers skip objects at rest, and a
kubelet starts only when one of its pods changes. Node failures, new nodes and suggestions run in trials, which
restore the store afterwards.

In `cluster_copy/`, `scope.py` decides what runs, `gaps.py` and `admission.py` find what only the real cluster has,
`stand_ins.py` acts for it, and `backends.py` follows the pods behind webhooks, DNS and the like.
"""
