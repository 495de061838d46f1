"""Implement the API verbs on top of storage, independently of HTTP.

Follows `staging/src/k8s.io/apiserver/pkg/registry/generic/registry`, `staging/src/k8s.io/apiserver/pkg/registry/rest`
and `pkg/registry` of Kubernetes 1.36.

A `Write` holds the state of one request. `registry.py` passes it through `prepare.py`, which stores nothing, and
`commit.py`, and retries after a conflict. Subresources such as `binding` and `eviction` change a pod through
`Registry.update_without_strategy`, which does not default, admit or validate the pod; admission sees only the Binding
or Eviction.

`planner.py` selects the admission plugins and hooks once per resource type and operation, and again when a CRD,
webhook or policy changes. Steps that only some kinds need are `KindHook`s in `registry/kinds/`: binding pods,
allocating Service addresses, extracting inline images and migrating custom resources.

A write that calls a webhook, evaluates a policy or is expensive can be suspended while it is prepared, so other
writes may run in the meantime. Its commit repeats the checks that read other objects. If the object itself has
changed, the write is prepared again; `update_queue.py` prevents it from starving.

A CRD's types are added to the resource table before the request that writes the CRD returns (`custom_types.py`). A
changed schema is applied to the stored objects at once, without new resourceVersions.

Objects are processed in the request's API version and converted when they are stored or read. If a synchronous step
needs the object in another version, `run_with_conversions` calls the webhook and then runs the step again.

Under the `kube32` profile, the registry computes Endpoints and EndpointSlices when they are read or watched
(`ComputedResources`). It also replaces inline images with digests before admission, and stores them only if the
write is accepted (`kinds/inline_images.py`).

Events and heartbeats have fast paths, because they are most of the writes. `own_events.py` stores the simulator's own
Events without validation, and `HeartbeatClient` delays encoding an object until it is read. Neither applies with
etcd, or if a webhook, policy or quota could see the write.
"""
