apiVersion: v1
kind: Node
metadata: {name: worker}
status:
  capacity: {cpu: "8", memory: 32Gi, pods: "110"}
  allocatable: {cpu: "8", memory: 32Gi, pods: "110"}
  conditions:
  - {type: Ready, status: "True"}
---
apiVersion: v1
kind: Pod
metadata: {name: resident}
spec:
  nodeName: worker
  containers:
  - name: main
    image: registry.example/resident:1
    resources:
      requests: {memory: 24Gi}
status: {phase: Running}
