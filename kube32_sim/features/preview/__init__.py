"""Predict what applying manifests, adding nodes or losing nodes would do to a cluster, without changing it.

Whether pods run depends on admission, the controllers, the scheduler and the kubelets together. A second model of those
would drift from the first, so a preview has none. It loads the cluster into a temporary simulator, the *copy*, does
there what the user would do, and looks at the pods.

What the user would do is a *plan*: a list of steps, such as adding nodes, applying manifests or draining a node.
`questions/plans/trial.py` carries one out, usually in a *trial*, after which the copy is restored. A capacity question
is a search over plans. Arithmetic or the scheduler alone proposes the candidates, because trials are slow, and the plan
that an answer prints is the one that was tried.

A cluster's components race with each other, so one plan can have several outcomes. A `Timing` fixes how each race ends.
A yes must hold under every timing that can matter, and a no names a race only if `compare_timings` has seen two
outcomes differ. The exception is a rollout that also scales up its old pods, whose race a single outcome shows.

- `ask` is the way in: it takes a `Question`, and returns an `Answer`.
- `source` reads the cluster, and `cluster_copy` runs the copy. To save time, its controllers skip objects at rest, and
  a kubelet starts only when one of its pods changes. `cluster/preview.py` assembles it.
- `questions` has the plans and the searches, and `scheduling` runs the scheduler alone for them.
- `accounting` checks a closed list of risks that the copy cannot show, and records them as the kinds in `warnings`.
- `output` formats the answers, and `resource` serves SchedulingPreview.
"""
