"""The store interface, watch fan-out, and the memory, SQLite and etcd backends.

Follows `staging/src/k8s.io/apiserver/pkg/storage` of Kubernetes 1.36, for what clients see of revisions and watches.

Stored objects are immutable. Each revision is encoded once and shared by all readers; only recently used objects stay
decoded. `watch.py` groups watchers with the same selector and format, so an event is matched and encoded once per
group.

SQLite persists the memory store. Each write is applied in memory immediately, and concurrent writes are committed to
the database together. If a commit fails, the store rolls those writes back in memory and sends its listeners events
that undo them.

etcd holds the data that replicas share. Each replica watches etcd and caches the objects in a memory store. A write
is a compare-and-swap transaction; after a conflict, the replica waits for its cache to catch up and retries. Writes
that depend on other objects, such as IP allocations, also check and update a shared key, so that concurrent
allocations conflict.

May import `apimachinery` and `version`.
"""
