"""Hold a cluster's objects, number their changes, and deliver those changes to watchers.

Clients list objects and then watch from that revision, so they must see each change once and in order. That must hold
for a test's cluster that lives only in memory, for a server that restarts, and for replicas that share their data.
Each change also has many readers, so decoding or encoding it for each of them would be too slow.

There is therefore one implementation of reads, revisions and history, in `memory.py`. The SQLite and etcd stores extend
it and add durability. Start with `interface.py`, which states what all three promise.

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

Follows `staging/src/k8s.io/apiserver/pkg/storage` of Kubernetes 1.36, for what clients see of revisions and watches.

May import `apimachinery` and `version`.
"""
