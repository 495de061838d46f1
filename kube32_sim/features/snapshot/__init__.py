"""Save a cluster's objects to a file and load them again. `importer` is the server side of loading.

Loading must hide a partial load from controllers. With etcd, the server holds the leader election Lease during the
load. Other stores use `Store.bulk_write`.
"""

CONFLICT_HINT = "use --on-conflict skip to keep existing objects, or --on-conflict replace to overwrite them"
