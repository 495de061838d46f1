"""Predict what applying manifests, or losing nodes, would do to a cluster, without changing it.

`source` reads the cluster, `cluster_copy` runs a temporary copy of it, `questions` change that copy and observe it,
and `output` formats their answers. `scheduling` runs the scheduler alone, for Kestrel and for the searches whose
results the copy confirms. `resource` serves SchedulingPreview.

`accounting` checks a closed list of risks that the copy cannot show. A check calls `cluster.warnings.add` with one of
the kinds in `warnings`, and only `output` turns those into text.
"""
