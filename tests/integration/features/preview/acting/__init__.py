"""Ask a preview random questions, do what each answer says in a running cluster, and judge the answer by the result.

Apart from `witness`, this package uses only the command line and `kube32_sim.Cluster`, so that it shares no mistake
with the preview.
"""
