# A high-priority pod that preempts one of the pods in batch.yaml. Use it with --profile kubernetes.
# The default profile warns about priorityClassName, because kube32's scheduler ignores it.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: urgent}
value: 1000
---
apiVersion: v1
kind: Pod
metadata: {name: urgent}
spec:
  priorityClassName: urgent
  containers:
    - name: urgent
      image: registry.example.org/urgent:v1
      resources: {requests: {cpu: "2"}}
