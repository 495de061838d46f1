apiVersion: v1
kind: Node
metadata: {name: gpu, labels: {kubernetes.io/hostname: gpu}}
status:
  capacity: {cpu: "48", memory: 256Gi, pods: "110", nvidia.com/gpu: "8"}
  allocatable: {cpu: "48", memory: 256Gi, pods: "110", nvidia.com/gpu: "8"}
  conditions: [{type: Ready, status: "True"}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: train, namespace: default, uid: 11111111-1111-1111-1111-111111111111}
spec:
  manualSelector: true
  selector: {matchLabels: {app: train}}
  template:
    metadata: {labels: {app: train}}
    spec:
      nodeName: gpu
      restartPolicy: Never
      containers: [{name: main, image: registry.example/train:1, resources: {limits: {nvidia.com/gpu: "8"}}}]
---
apiVersion: v1
kind: Pod
metadata:
  name: train-abcde
  namespace: default
  labels: {app: train}
  finalizers: [batch.kubernetes.io/job-tracking]
  ownerReferences: [{apiVersion: batch/v1, kind: Job, name: train, uid: 11111111-1111-1111-1111-111111111111, controller: true}]
spec:
  nodeName: gpu
  restartPolicy: Never
  containers: [{name: main, image: registry.example/train:1, resources: {limits: {nvidia.com/gpu: "8"}}}]
status: {phase: Running}
