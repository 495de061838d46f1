"""Save a cluster's objects to a file and load them again. `importer` is the server side of loading."""
