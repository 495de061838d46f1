"""Keep a pytest process away from the user's own clusters.

This protects against mistakes, and is not a sandbox. `defaults` makes everything from which clients pick a cluster lead
to the simulator. `user_clusters` decides from the `kubeconfig_files` which clusters are the user's, and `guard` keeps
connections and subprocesses away from them. `wrappers` do that for the kubectl and Helm that a subprocess starts, and
lead them to the simulator only for a test that is `asking` for it. `workers` does the same in the processes of
multiprocessing. Isolation never ends, because threads, exit handlers and shared fixtures outlive a test.

`plugin` begins it in every run, before any conftest.py is imported. Most such runs have nothing to do with Kubernetes
and must not notice it, so this package imports little, and patches a module only once `imports` has seen it load.
`turned_away` reports a run that may have been meant for a real cluster.

Clients outlive a test too, so the defaults name one `address`, which leads to each test's cluster in turn. Until the
first has started, the `refuser` answers there. `leftover_threads` keeps the threads of earlier tests away from it.

`in_cluster` leads a pod's configuration there too, on request. `failure_hints` names the setting that a program lacks.
"""

# Every message to a client that was turned away has these, and names the fixture in between.
REASON = "pytest is isolated from your own clusters, because kube32-sim is installed"
OPT_OUT = "set kube32_isolate = false, which lets the tests reach and change your real cluster"
