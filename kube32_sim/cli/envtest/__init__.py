"""The programs that controller-runtime's envtest starts in place of etcd and kube-apiserver.

`kube32-sim envtest` writes a shell script for each, which runs the module of the same name.
"""

DATA_DIR_PATH = "/kube32-sim/data-dir"
"""The URL path at which the stand-in for etcd tells the API server where to keep its objects."""
