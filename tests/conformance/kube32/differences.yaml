# The facts in which the simulator differs from kube32 on purpose. Any other difference fails test_recorded.py, and so
# does one that is listed here but has gone. kube32's own answers are in recorded/.
#
# reason:    Why we keep the difference.
# firmwares: The firmwares that have it. Defaults to all.
# mode:      `default` or `strict`, if only one of them has it.
# facts:     The simulator's answers, by scenario and label.

# kube32 contradicts its own documentation

- reason: The documentation says that a Service selects no terminating pod.
  facts:
    endpoints.readiness:
      "terminating: slices": []

- reason: The documentation says that a DaemonSet with another restart policy is rejected.
  firmwares: ["baseline", "0.1"]
  facts:
    daemonsets.restart_policy:
      "Never, in a patch": 422

- reason: >-
    The documentation says that quantities follow Kubernetes, which accepts a number. kube32 reads it as 0, and we warn
    about that.
  firmwares: ["baseline", "0.1"]
  facts:
    scheduler.quantities:
      "request of 1024": "00000000001024-bytes"
      "node with 1000000": ["a"]
    warnings.unquoted_quantity:
      "bound to a node without pins": false

- reason: >-
    The documentation says that limits and capacity stand in for missing requests and allocatable. Scripts that send an
    empty object mean the same.
  facts:
    scheduler.memory:
      "empty allocatable": ["a"]

- reason: >-
    The documentation says that limits and capacity stand in for missing requests and allocatable. Scripts that send an
    empty object mean the same.
  firmwares: ["baseline", "0.1"]
  facts:
    scheduler.memory:
      "a limit beside empty requests": ["0/1 nodes are available: 1 Insufficient memory."]

# We warn instead of imitating

- reason: Imitating this would only break kubectl, whereas our warning names the remedy.
  facts:
    warnings.missing_defaults:
      "describe panics without replicas": false
    warnings.unnamed_port:
      "describe panics, unnamed": false

- reason: Imitating this would only break kubectl, whereas our warning names the remedy.
  firmwares: ["baseline", "0.1"]
  facts:
    warnings.missing_defaults:
      "exit code of rollout status": 0

- reason: Imitating this would lose or damage the user's objects. We act as Kubernetes does, and warn.
  firmwares: ["baseline", "0.1"]
  facts:
    api.replacements:
      "pods in default after a PUT without the namespace": 0
    warnings.incomplete_put:
      "kind and namespace": ["ConfigMap", "default"]
    warnings.lease_as_lock:
      "holder after two creates": "first"

- reason: Imitating this would lose or damage the user's objects. We act as Kubernetes does, and warn.
  firmwares: ["0.1"]
  facts:
    kubectl.drain:
      "--dry-run=server deletes the pod": false
    warnings.eviction_as_dry_run:
      "evicted, with dryRun in the body": false

- reason: Clients expect what Kubernetes does. We do that, and warn that a board does not.
  facts:
    kubelets.ignored_fields:
      "resource-field": "Running ready"
    kubelets.variables:
      "file-key": "Running ready"
    warnings.immutable_secret:
      "change it": 422
    warnings.capitalized_watch:
      "the answer is a list": false
    warnings.unconverted_and_mutable_data:
      "data of a Secret with stringData": {"key": "dmFsdWU="}
      "change an immutable ConfigMap": 422

- reason: Without strict mode, a finished FirmwareRollout does not block the next, which gets a warning.
  firmwares: ["0.1"]
  mode: default
  facts:
    warnings.second_rollout:
      "phases": ["Complete", "Complete"]

- reason: >-
    We do not run modules, and warn about the result. A bare pod keeps running and a Job's pod succeeds, unless a
    ContainerBehavior says otherwise.
  facts:
    kubelets.images:
      "returns": "Running ready"
      "traps": "Running ready"
    kubelets.jobs:
      "without an entry point": ["Complete=True CompletionsReached"]
    kubelets.unreleased_function:
      "caller": "Running ready"

# We act as Kubernetes does, so that ordinary clients work

- reason: We validate objects. kube32 stores almost anything, and reads a malformed quantity as it can.
  facts:
    api.validation:
      "a name in upper case": 422
      "a label with a space": 422
      "a number as a variable": 400
      "a Secret that is not in base64": 400
    scheduler.ignored_constraints:
      "twice example.com/fpga": [422, 422]
    scheduler.quantities:
      "request of '500m'": 422
      "request of '1.1Ki'": 422
      "request of 'lots'": 400
      "request of '0x10'": 400
      "request of ''": 400

- reason: We validate objects. kube32 stores almost anything, and reads a malformed quantity as it can.
  firmwares: ["baseline", "0.1"]
  facts:
    api.validation:
      "negative replicas": 422
      "another selector": 422
    scheduler.quantities:
      "request of '-1k'": 422

- reason: Without strict mode, we serve Kubernetes' API, with its admission, codes and defaults.
  mode: default
  facts:
    api.malformed_requests:
      "a pod with no name": [422, "Invalid"]
      "a pod with no containers": [422, "Invalid"]
      "DELETE of discovery": [200, null]
    node_lifecycle.eviction:
      "fields of the status": ["conditions", "hostIP", "message", "phase", "qosClass", "reason", "startTime"]
    scheduler.ignored_constraints:
      "priority": [403]
      "runtime class": [403]

- reason: We fill in Kubernetes' defaults and metadata.
  facts:
    api.lists:
      "kind of an item": null
    api.stored_fields:
      "nodeName of an unschedulable pod": null
      "a Pod has": {"spec.restartPolicy": true}
      "a Deployment has": {"spec.strategy": true}
      "a Job has": {"spec.selector": true, "metadata.labels": true}
      "Endpoints have a uid": true
      "a review's response has a spec": true
    deployments.scaling:
      "generation after an annotation": 4
    kubelets.heartbeats:
      "the Lease has an owner": true
    kubelets.reported_fields:
      "unstartable: container": ["image", "name", "ready", "restartCount", "started", "state"]

- reason: We fill in Kubernetes' defaults and metadata.
  firmwares: ["baseline", "0.1"]
  facts:
    api.stored_fields:
      "a Service has": {"status": true}
      "a Namespace has": {"metadata.labels": true}
      "a Scale has": {"metadata.uid": true, "metadata.resourceVersion": true, "status.selector": true}
      "a create keeps uid and status": [false, false]
    jobs.one_completion:
      "lengths of a pod's labels": {"app": 4, "batch.kubernetes.io/controller-uid": 36, "batch.kubernetes.io/job-name": 4, "controller-uid": 36, "job-name": 4}

- reason: A write returns its new version, and one that changes nothing is not stored.
  facts:
    api.versions:
      "a patch without a change advances the version": false

- reason: A write returns its new version, and one that changes nothing is not stored.
  firmwares: ["baseline", "0.1"]
  facts:
    api.versions:
      "a create returns a version": true
      "a patch returns the new version": true

- reason: Updates and patches follow Kubernetes' rules, which protect the rest of the object.
  facts:
    api.patches:
      "strategic, of a new variable": [200, ["old", "B", "A", "16Ki"]]
      "strategic, of a new container": [200, ["new", null], ["old", "A", "16Ki"]]
      "addresses after a strategic patch of another": 2
    api.replacements:
      "PUT of a bound pod's manifest": 422
      "PUT of a missing Service": 201
      "PUT of a Scale without replicas": 200
    kubectl.edits:
      "exit code of applying another finalizer": 0
      "a pod's node after replace": "a"

- reason: Updates and patches follow Kubernetes' rules, which protect the rest of the object.
  firmwares: ["baseline", "0.1"]
  facts:
    api.patches:
      "a patch of the status cordons": false
    api.replacements:
      "reordered keys replace the pods": false
      "replicas after a PUT of the status with 2": 1

- reason: Updates and patches follow Kubernetes' rules, which protect the rest of the object.
  firmwares: ["0.1", "0.2"]
  facts:
    api.patches:
      "JSON Patch of a default": [200, ["old", "A", "16Ki"]]

- reason: Deletions follow Kubernetes' rules, and return what its clients parse.
  facts:
    api.verbs:
      "delete a Namespace": [200, "Namespace"]
    api.watches:
      "a pod's life, as its kubelet sees it": ["ADDED p", "MODIFIED p", "MODIFIED p", "MODIFIED p", "DELETED p"]

- reason: Deletions follow Kubernetes' rules, and return what its clients parse.
  firmwares: ["baseline", "0.1"]
  facts:
    api.deletions:
      "a finished pod": [200, "gone"]
      "forced in the query, but not in the body": [200, 5]
      "another uid as a precondition": [409, null]
      "a Node after a DELETE of its status": 200
      "the namespace default": 403
    api.verbs:
      "delete a Pod": [200, "Pod"]
      "delete a Service": [200, "Service"]
      "get, patch and delete a missing Lease": [404, 404, 404]
    kubelets.python_models:
      "delete a Service": "returns"
    jobs.parallelism:
      "the Job is deleted: pods": {"a Pending v1 terminating": 2}
    kubectl.drain:
      "--disable-eviction deletes the pod": true

- reason: Lists are sorted, pages are consistent, and selectors and log options are complete.
  facts:
    api.lists:
      "order of a list": ["cache", "db", "web-a", "web-b"]
      "labels n>2": ["b"]
      "fields spec.unschedulable=false": ["a"]
    api.logs_and_metrics:
      "node metrics that match no label": 0

- reason: Lists are sorted, pages are consistent, and selectors and log options are complete.
  firmwares: ["baseline", "0.1"]
  facts:
    api.lists:
      "next page, after a deletion": ["web-a", "web-b"]
    api.logs_and_metrics:
      "log?tailLines=0": ""
      "log?sinceTime=2100-01-01T00:00:00Z": ""

- reason: A deletion's event has the deletion's version, so a client can resume its watch there.
  firmwares: ["baseline", "0.1"]
  facts:
    api.watch_after_deletion:
      "resume from DELETED": ["ADDED last"]

- reason: During a back-off, the previous log is that of the attempt which has just crashed, as on Kubernetes.
  facts:
    kubelets.previous_log:
      "back-off 1: code": 200
      "back-off 1: equals the current log": true
      "back-off 2: equals the current log": true

- reason: We read every field of a protobuf body, and the legacy field path spec.host, as Kubernetes does.
  facts:
    kubelets.variables:
      "legacy-host": "Running ready"

- reason: We read every field of a protobuf body, and the legacy field path spec.host, as Kubernetes does.
  firmwares: ["baseline", "0.1"]
  facts:
    api.protobuf_template:
      "keeps ownerReferences": true
      "keeps nodeSelector": true
      "keeps containers.0.env": true

- reason: kubectl prints what it would on Kubernetes.
  facts:
    kubectl.tables:
      "a cordon is shown": true

- reason: kubectl prints what it would on Kubernetes.
  firmwares: ["baseline", "0.1"]
  facts:
    kubectl.tables:
      "columns of Jobs": ["NAME", "STATUS", "COMPLETIONS", "DURATION", "AGE"]

- reason: kubectl prints what it would on Kubernetes.
  firmwares: ["baseline"]
  facts:
    kubectl.tables:
      "--show-labels shows them": true

- reason: Events are Kubernetes' own, and are stored as clients write them.
  facts:
    api.events:
      "keeps its name and labels": [true, true]
      "Events after three equal ones": 3
    node_lifecycle.recovery:
      "Events": ["Normal NodeReady", "Warning NodeNotReady"]

- reason: Events are Kubernetes' own, and are stored as clients write them.
  firmwares: ["baseline", "0.1"]
  facts:
    api.events:
      "has an eventTime": false

- reason: An ExternalName Service has no endpoints, even with a selector.
  facts:
    endpoints.selectors:
      "alias: Endpoints": 404
      "alias: slices": []

- reason: We speak all of HTTP and JSON, and answer in the format that is requested.
  facts:
    api.small_http_clients:
      "the connection is closed": false
      "YAML is requested": "application/yaml"
      "an escape in a path": 200

- reason: We speak all of HTTP and JSON, and answer in the format that is requested.
  firmwares: ["baseline", "0.1"]
  facts:
    api.small_http_clients:
      "an escaped emoji survives": true

- reason: We speak all of HTTP and JSON, and answer in the format that is requested.
  firmwares: ["baseline"]
  facts:
    api.small_http_clients:
      "a chunked body": 201
    strict_mode.responses:
      "Transfer-Encoding of /api/v1/namespaces/default/configmaps": "chunked"

# Our own choices

- reason: The baseline has kube32's later features, so that the default cluster can run everything.
  firmwares: ["baseline"]
  facts:
    api.patches:
      "JSON Patch of the image": [200, ["new", "A", "16Ki"]]
      "JSON Patch of a default": [200, ["old", "A", "16Ki"]]
    kubectl.drain:
      "--dry-run=none deletes the pod": true
    strict_mode.served_resources:
      "/api/v1": ["configmaps", "endpoints", "events", "namespaces", "nodes", "nodes/proxy", "nodes/status", "pods", "pods/eviction", "pods/log", "pods/status", "secrets", "services"]
      "/apis/networking.k8s.io/v1": ["ingresses", "networkpolicies"]
      "/apis/kube32.io/v1": ["checkpoints", "checkpoints/data", "checkpoints/status", "devices", "devices/activate", "devices/status", "firmwarerollouts"]
    warnings.eviction_as_dry_run:
      "code": 201

- reason: kube32 serves nodes/proxy, but leaves it out of discovery.
  firmwares: ["0.1"]
  facts:
    strict_mode.served_resources:
      "/api/v1": ["configmaps", "endpoints", "events", "namespaces", "nodes", "nodes/proxy", "nodes/status", "pods", "pods/eviction", "pods/log", "pods/status", "secrets", "services"]

- reason: Without strict mode, Endpoints have the target port, on which a test's program listens.
  firmwares: ["0.1", "0.2"]
  mode: default
  facts:
    endpoints.ports:
      "numbered: Endpoints": ["8080/TCP: first ready"]
      "numbered: slices": ["8080/TCP: first ready serving"]
      "no-target: Endpoints": ["53/UDP 80/TCP: first ready"]
      "no-target: slices": ["53/UDP 80/TCP: first ready serving"]

- reason: Without strict mode, Endpoints have the target port, on which a test's program listens.
  firmwares: ["0.1"]
  mode: default
  facts:
    endpoints.ports:
      "named: Endpoints": ["8080/TCP: first ready, second ready", "9090/TCP: other ready", "no ports: portless ready"]
      "named: slices": ["8080/TCP: first ready serving, second ready serving", "9090/TCP: other ready serving", "no ports: portless ready serving"]

- reason: >-
    Without strict mode, a node that does not renew its Lease stays failed, which shows a script's author the mistake.
  mode: default
  facts:
    node_lifecycle.report_without_renewal:
      "the node": {"conditions": ["Ready=Unknown NodeStatusUnknown"], "taints": ["node.kubernetes.io/unreachable:NoSchedule with timeAdded", "node.kubernetes.io/unreachable:NoExecute with timeAdded"]}

- reason: >-
    Without strict mode, a node that does not renew its Lease stays failed, which shows a script's author the mistake.
  firmwares: ["baseline", "0.1"]
  mode: default
  facts:
    node_lifecycle.report_without_renewal:
      "a new pod's node": null

- reason: We add no timestamps to a script's conditions, so its author sees what the script has sent.
  firmwares: ["0.1", "0.2"]
  facts:
    strict_mode.scripted_statuses:
      "fields of its condition": ["reason", "status", "type"]

- reason: A script that registers its node as not ready gets a full Lease to start up.
  facts:
    node_lifecycle.lease_durations:
      "seconds until never-ready has NoExecute": 10

- reason: >-
    A script that reports only a pod's phase is believed, and a pod whose phase is Unknown may still use its resources.
  firmwares: ["baseline", "0.1"]
  facts:
    scheduler.unreported_pods:
      "Unknown": {"memory": false, "pins": false}

- reason: >-
    A script that reports only a pod's phase is believed, and a pod whose phase is Unknown may still use its resources.
  firmwares: ["0.1", "0.2"]
  facts:
    scheduler.unreported_pods:
      "only a phase, node report": {"memory": false, "pins": true}

- reason: >-
    A script that reports only a pod's phase is believed, and a pod whose phase is Unknown may still use its resources.
  firmwares: ["baseline"]
  facts:
    scheduler.unreported_pods:
      "only a phase, node report": {"memory": true, "pins": true}

- reason: Our stores keep Leases and Events, which explain what happened before a restart.
  facts:
    node_lifecycle.restart:
      "a Lease": 200
      "a pod's Events": ["Normal Scheduled"]

# What we leave out of release 0.2

- reason: A Deployment's conditions and Events have Kubernetes' reasons and order. The counts are equal.
  firmwares: ["0.2"]
  facts:
    deployments.creation_and_deletion:
      "created: status": {"observedGeneration": 1, "replicas": 4, "unavailableReplicas": 4, "updatedReplicas": 4, "conditions": ["Available=False MinimumReplicasUnavailable", "Progressing=True ReplicaSetUpdated"]}
      "1 of 4 ready: status": {"availableReplicas": 1, "observedGeneration": 1, "readyReplicas": 1, "replicas": 4, "unavailableReplicas": 3, "updatedReplicas": 4, "conditions": ["Available=False MinimumReplicasUnavailable", "Progressing=True ReplicaSetUpdated"]}
      "2 of 4 ready: status": {"availableReplicas": 2, "observedGeneration": 1, "readyReplicas": 2, "replicas": 4, "unavailableReplicas": 2, "updatedReplicas": 4, "conditions": ["Available=False MinimumReplicasUnavailable", "Progressing=True ReplicaSetUpdated"]}
      "3 of 4 ready: status": {"availableReplicas": 3, "observedGeneration": 1, "readyReplicas": 3, "replicas": 4, "unavailableReplicas": 1, "updatedReplicas": 4, "conditions": ["Available=True MinimumReplicasAvailable", "Progressing=True ReplicaSetUpdated"]}
      "a pod is deleted: status": {"availableReplicas": 3, "observedGeneration": 1, "readyReplicas": 3, "replicas": 4, "terminatingReplicas": 1, "unavailableReplicas": 1, "updatedReplicas": 4, "conditions": ["Available=True MinimumReplicasAvailable", "Progressing=True NewReplicaSetAvailable"]}
    deployments.scaling:
      "scaled down: status": {"availableReplicas": 2, "observedGeneration": 2, "readyReplicas": 2, "replicas": 2, "terminatingReplicas": 2, "updatedReplicas": 2, "conditions": ["Available=True MinimumReplicasAvailable", "Progressing=True NewReplicaSetAvailable"]}
      "scaled up: status": {"availableReplicas": 2, "observedGeneration": 3, "readyReplicas": 2, "replicas": 3, "unavailableReplicas": 1, "updatedReplicas": 3, "conditions": ["Progressing=True NewReplicaSetAvailable", "Available=False MinimumReplicasUnavailable"]}
      "without replicas: status": {"observedGeneration": 1, "replicas": 1, "unavailableReplicas": 1, "updatedReplicas": 1, "conditions": ["Available=False MinimumReplicasUnavailable", "Progressing=True ReplicaSetUpdated"]}
    deployments.rollout:
      "no new pod is ready: status": {"availableReplicas": 3, "observedGeneration": 2, "readyReplicas": 3, "replicas": 4, "updatedReplicas": 1, "conditions": ["Available=True MinimumReplicasAvailable", "Progressing=True ReplicaSetUpdated"]}
      "finished: status": {"availableReplicas": 3, "observedGeneration": 2, "readyReplicas": 3, "replicas": 3, "terminatingReplicas": 1, "updatedReplicas": 1, "conditions": ["Available=True MinimumReplicasAvailable", "Progressing=True ReplicaSetUpdated"]}
      "Events": ["Normal ScalingReplicaSet"]
    deployments.ignored_settings:
      "paused: status": {"observedGeneration": 1, "unavailableReplicas": 2, "conditions": ["Progressing=Unknown DeploymentPaused", "Available=False MinimumReplicasUnavailable"]}
      "paused, with a new template: status": {"observedGeneration": 2, "unavailableReplicas": 2, "conditions": ["Progressing=Unknown DeploymentPaused", "Available=False MinimumReplicasUnavailable"]}
      "recreate, with a new template: status": {"observedGeneration": 2, "terminatingReplicas": 2, "unavailableReplicas": 2, "conditions": ["Progressing=True NewReplicaSetAvailable", "Available=False MinimumReplicasUnavailable"]}
      "slow: status": {"observedGeneration": 1, "readyReplicas": 2, "replicas": 2, "unavailableReplicas": 2, "updatedReplicas": 2, "conditions": ["Available=False MinimumReplicasUnavailable", "Progressing=True ReplicaSetUpdated"]}
      "slow, with a new template: status": {"observedGeneration": 2, "readyReplicas": 1, "replicas": 2, "terminatingReplicas": 1, "unavailableReplicas": 2, "updatedReplicas": 1, "conditions": ["Available=False MinimumReplicasUnavailable", "Progressing=True ReplicaSetUpdated"]}
      "careful, with a new template: status": {"availableReplicas": 2, "observedGeneration": 2, "readyReplicas": 2, "replicas": 3, "updatedReplicas": 1, "conditions": ["Available=True MinimumReplicasAvailable", "Progressing=True ReplicaSetUpdated"]}
    deployments.ownership:
      "a pod has failed: status": {"observedGeneration": 1, "replicas": 2, "unavailableReplicas": 2, "updatedReplicas": 2, "conditions": ["Available=False MinimumReplicasUnavailable", "Progressing=True ReplicaSetUpdated"]}

- reason: Kubernetes' controllers choose the hashes and labels of their pods.
  firmwares: ["0.2"]
  facts:
    daemonsets.placement:
      "lengths of a pod's labels": {"app": 5, "controller-revision-hash": 10, "pod-template-generation": 1}
    deployments.creation_and_deletion:
      "lengths in a pod's name": [3, 10, 5]
      "lengths of a pod's labels": {"app": 3, "pod-template-hash": 10}

- reason: We have neither WorkerCredentials, nor rules about HTTPS, nor 202 responses.
  firmwares: ["0.2"]
  facts:
    release_api.tokens_and_held_deletions:
      "a token over plain HTTP": 201
      "a deletion that a finalizer holds": 200
    strict_mode.served_resources:
      "/apis/kube32.io/v1": ["checkpoints", "checkpoints/data", "checkpoints/status", "devices", "devices/activate", "devices/status", "firmwarerollouts"]

- reason: kube32 serves nodes/proxy, but leaves it out of discovery.
  firmwares: ["0.2"]
  facts:
    strict_mode.served_resources:
      "/api/v1": ["configmaps", "endpoints", "events", "limitranges", "namespaces", "namespaces/finalize", "nodes", "nodes/proxy", "nodes/status", "persistentvolumeclaims", "persistentvolumeclaims/status", "pods", "pods/eviction", "pods/log", "pods/status", "resourcequotas", "resourcequotas/status", "secrets", "serviceaccounts", "serviceaccounts/token", "services"]

- reason: Upstream's controllers keep their rules where a program rarely depends on kube32's. The manual lists these.
  firmwares: ["0.2"]
  facts:
    release_recovery.stateful_updates:
      "pods that maxUnavailable 2 replaces at once": 1
      "it shrinks while its first pod is unready": false
    release_recovery.ownership:
      "DaemonSet keeps a relabeled pod": false
      "StatefulSet keeps a relabeled pod": false
      "Job keeps a relabeled pod": false
      "DaemonSet adopts a pod": true
      "StatefulSet adopts a pod": true
      "Deployment adopts a ReplicaSet": true
      "active Jobs after one by hand": 0
    release_recovery.stopping_pods:
      "a controller deletes a pod without a grace period": []
      "an evicted pod has DisruptionTarget": true
      "a ReplicaSet's conditions during a backoff": []
      "a deleted claim of a finished pod": 200
    release_reads.life_of_each_kind:
      "quota: new status": null
      "autoscaler: idle status": {"conditions": ["AbleToScale", "ScalingActive"], "currentMetrics": [], "currentReplicas": 0, "desiredReplicas": 0, "observedGeneration": 1}

- reason: Without strict mode, deletions follow Kubernetes' rules, and get a warning if kube32's differ.
  firmwares: ["0.2"]
  mode: default
  facts:
    release_recovery.deleted_owners:
      "an orphaned pod": ["a Running v1"]
      "a ConfigMap after its Job": 404

- reason: Only strict mode answers as barely as kube32.
  firmwares: ["0.2"]
  mode: default
  facts:
    api.verbs:
      "delete a Pod": [200, "Pod"]
      "delete a Service": [200, "Service"]
    api.stored_fields:
      "a Service has": {"status": true}
    api.events:
      "has an eventTime": false

- reason: A board's short history limits only watches.
  firmwares: ["0.2"]
  facts:
    release_reads.list_at_a_version:
      "code after 34 changes": 200

- reason: Imitating this would only break Helm, whereas our warning names the remedy.
  firmwares: ["0.2"]
  facts:
    release_clients.helm_with_a_plain_daemon_set:
      "Helm 3 panics": false

- reason: A script that registers its node as not ready gets a full Lease to start up.
  firmwares: ["0.2"]
  facts:
    node_lifecycle.lease_durations:
      "seconds until never-ready is Unknown": 5
      "seconds until never-ready has NoSchedule": 5

- reason: kube32's host simulator reports the system of its host, whereas we simulate boards.
  firmwares: ["0.2"]
  facts:
    kubelets.warned_resources:
      "linux": "0/2 nodes are available: 2 node(s) didn't match Pod's node affinity/selector."

- reason: Without strict mode, Endpoints have the target port, on which a test's program listens.
  firmwares: ["0.2"]
  mode: default
  facts:
    endpoints.ports:
      "named: Endpoints": ["8080/TCP: first ready, second ready", "9090/TCP: other ready"]
      "named: slices": ["8080/TCP: first ready serving, second ready serving", "9090/TCP: other ready serving"]
