# kube32 writes the counts of 0 in the status of a Job and a DaemonSet, which Kubernetes leaves out.
apiVersion: batch/v1
kind: Job
metadata: {name: task}
spec:
  template:
    spec:
      restartPolicy: Never
      nodeSelector: {room: attic}
      containers: [{name: main, image: "wasm://embedded/echo"}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      nodeSelector: {room: attic}
      containers: [{name: main, image: "wasm://embedded/echo"}]
