"""Keep a pytest process that uses a simulated cluster away from the user's own clusters.

This protects against mistakes, and is not a sandbox. `defaults` makes everything from which clients pick a cluster lead
to the simulator. `user_clusters` decides which clusters are the user's, and `guard` keeps connections and subprocesses
away from them. `wrappers` do that for the kubectl and Helm that a subprocess starts, and lead them to the simulator
only for a test that is `asking` for it. Isolation never ends, because threads, exit handlers and shared fixtures
outlive a test.

`plugin` begins it before anything is imported if there is `evidence` that the run uses the simulator. For that,
`run_files` lists the test files, and `sources` reads them. That is a guess, so `wrong_guess` reports a run that it
may have kept from a real cluster.

Clients outlive a test too, so the defaults name one `address`, which leads to each test's cluster in turn.
`leftover_threads` keeps the threads of earlier tests away from it.

`in_cluster` leads a pod's configuration there too, on request. `failure_hints` names the setting that a program lacks.
"""
