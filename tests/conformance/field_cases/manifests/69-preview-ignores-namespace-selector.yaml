# A preview ignored the node selector that a namespace imposes on its pods. This file is an export of a cluster.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Namespace
  metadata:
    name: team
    annotations: {scheduler.alpha.kubernetes.io/node-selector: pool=team}
- apiVersion: v1
  kind: Node
  metadata: {name: team-0, labels: {pool: team}}
  status:
    allocatable: {cpu: "4", memory: 8Gi, pods: "110"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata: {name: other-0, labels: {pool: other}}
  status:
    allocatable: {cpu: "4", memory: 8Gi, pods: "110"}
    conditions: [{type: Ready, status: "True"}]
