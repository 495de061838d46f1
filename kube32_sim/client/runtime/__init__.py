"""The controller runtime: listers, work queues, actions, events and leader election.

Follows `staging/src/k8s.io/client-go/tools/record` and `staging/src/k8s.io/client-go/tools/leaderelection`
of Kubernetes 1.36.

`reconcile` is synchronous, so it must not decode a large set of objects. Controllers that count pods or nodes read a
small summary of each, which `StoredObject.summarize` computes once per revision. `Lister.group` keeps such counts
up to date, so that a step costs what it has changed. The runner computes summaries and
decodes pods in batches beforehand, through `Controller.prepare` and `Controller.select_prefetched`. During a long
pass, it returns every two seconds to the keys that have changed again, so that workloads report their progress while
others are still creating pods.
"""
