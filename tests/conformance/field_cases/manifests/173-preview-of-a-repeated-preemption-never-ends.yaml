# An urgent pod must not share a node with a Deployment's pod, so it preempts that pod. Each replacement returns to the
# node before the urgent pod is bound, and is preempted again. Kubernetes 1.34 loops too, about once per second.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: high}
value: 1000
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: batch}
spec:
  selector: {matchLabels: {app: batch}}
  template:
    metadata: {labels: {app: batch}}
    spec:
      containers: [{name: main, image: app}]
---
apiVersion: v1
kind: Pod
metadata: {name: urgent}
spec:
  priorityClassName: high
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - {labelSelector: {matchLabels: {app: batch}}, topologyKey: kubernetes.io/hostname}
  containers: [{name: main, image: app}]
