# --nodes-needed adds nodes without the static pods of the node that it copies.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Node
  metadata: {name: worker-0, uid: 00000000-0000-0000-0000-000000000001}
  status:
    allocatable: {cpu: "2", memory: 8Gi, pods: "110"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-worker-0
    namespace: kube-system
    annotations: {kubernetes.io/config.mirror: hash, kubernetes.io/config.source: file}
    ownerReferences:
    - {apiVersion: v1, kind: Node, name: worker-0, controller: true, uid: 00000000-0000-0000-0000-000000000001}
  spec:
    nodeName: worker-0
    containers:
    - {name: kube-proxy, image: registry.example/kube-proxy:1, resources: {requests: {cpu: 100m}}}
  status: {phase: Running}
