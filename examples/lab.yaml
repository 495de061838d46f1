# A five-board cluster for `kube32-sim preview --nodes`, in the format of `kubectl get nodes,pods -A -o yaml`.
apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Node
  metadata:
    name: s3-a
    labels:
      kube32.io/board: esp32-s3
      topology.kubernetes.io/zone: bench
  status:
    allocatable: {cpu: "2", memory: 288Ki, esp32.io/gpio: "34"}
    capacity: {cpu: "2", memory: 384Ki, esp32.io/gpio: "34"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: s3-b
    labels:
      kube32.io/board: esp32-s3
      topology.kubernetes.io/zone: roof
  status:
    allocatable: {cpu: "2", memory: 160Ki, esp32.io/gpio: "30"}
    capacity: {cpu: "2", memory: 384Ki, esp32.io/gpio: "30"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: s3-c
    labels:
      kube32.io/board: esp32-s3
      topology.kubernetes.io/zone: roof
  spec: {unschedulable: true}
  status:
    allocatable: {cpu: "2", memory: 288Ki, esp32.io/gpio: "34"}
    capacity: {cpu: "2", memory: 384Ki, esp32.io/gpio: "34"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: c3-a
    labels:
      kube32.io/board: esp32-c3
      topology.kubernetes.io/zone: bench
  status:
    allocatable: {cpu: "2", memory: 224Ki, esp32.io/gpio: "8"}
    capacity: {cpu: "2", memory: 384Ki, esp32.io/gpio: "8"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Node
  metadata:
    name: c3-b
    labels:
      kube32.io/board: esp32-c3
      topology.kubernetes.io/zone: roof
  status:
    allocatable: {cpu: "2", memory: 224Ki, esp32.io/gpio: "8"}
    capacity: {cpu: "2", memory: 384Ki, esp32.io/gpio: "8"}
    conditions: [{type: Ready, status: "True"}]
- apiVersion: v1
  kind: Pod
  metadata: {name: logger}
  spec:
    nodeName: s3-b
    containers:
      - {name: log, image: logger, resources: {requests: {memory: 128Ki}}}
  status: {phase: Running}
