"""The API server: HTTP handling, authentication, authorization, admission and the registry.

Follows `staging/src/k8s.io/apiserver/pkg` and `pkg/controlplane` of Kubernetes 1.36.

Routes are resolved on first use. `apimachinery/paths.py` parses each request's URL path directly, so a CRD does not
have to register routes. `server/routes.py` builds the handler chain of each resource and verb once, with only the
filters that apply, and drops it when the resource table changes.

The `kube32` profile accepts some input that Kubernetes rejects. The relaxed rules are in `apimachinery/leniency.py`
and `endpoints/board_requests.py`.

Kubelets and uploads write container output to one `LogStore` (`storage/logs.py`), and the API server reads it. For
`exec` and `attach`, `endpoints/channels.py` speaks the WebSocket protocols, and the API server reaches containers
through `RemoteCommands`, a protocol that `kubelet/runtime/exec.py` implements. A session counts as idle while it
waits for its client, so it never holds up the clock.

May import `client`, `scheduler` and the layers below them, but not `kubelet` or the controllers.
"""
