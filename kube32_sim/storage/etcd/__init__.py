"""The etcd backend, which serves reads from a watch cache.

Only this package uses `aetcd` and gRPC. `cluster.store_factory` imports it on demand.
"""

import os

# Forked children never use gRPC. With fork support on, gRPC writes to stderr for every subprocess.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
