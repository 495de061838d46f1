"""Save a cluster's objects to a file and load them again. `importer` is the server side of loading."""

CONFLICT_HINT = "use --on-conflict skip to keep existing objects, or --on-conflict replace to overwrite them"
