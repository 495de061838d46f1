# --drain and --survive replace a pod without the sidecar that a webhook had injected.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Node
  metadata: {name: worker-0}
  status: &node
    allocatable: {cpu: "4", memory: 16Gi, pods: "110"}
    conditions: [{type: Ready, status: "True"}]
- {apiVersion: v1, kind: Node, metadata: {name: worker-1}, status: *node}
- apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingWebhookConfiguration
  metadata: {name: mesh}
  webhooks:
  - name: inject.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: mesh, name: injector}}
    rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
- apiVersion: apps/v1
  kind: ReplicaSet
  metadata: {name: web, namespace: default, uid: 00000000-0000-0000-0000-000000000001}
  spec:
    replicas: 2
    selector: {matchLabels: {app: web}}
    template:
      metadata: {labels: {app: web}}
      spec:
        containers:
        - &main {name: main, image: registry.example/app:1, resources: {requests: {cpu: 1200m}}}
- apiVersion: v1
  kind: Pod
  metadata:
    name: web-a
    namespace: default
    labels: {app: web}
    ownerReferences: &owner
    - {apiVersion: apps/v1, kind: ReplicaSet, name: web, controller: true, uid: 00000000-0000-0000-0000-000000000001}
  spec:
    nodeName: worker-0
    containers: &injected
    - *main
    - {name: proxy, image: registry.example/proxy:1, resources: {requests: {cpu: 1200m}}}
  status: &running {phase: Running, conditions: [{type: Ready, status: "True"}]}
- apiVersion: v1
  kind: Pod
  metadata: {name: web-b, namespace: default, labels: {app: web}, ownerReferences: *owner}
  spec: {nodeName: worker-1, containers: *injected}
  status: *running
