# A high-priority pod that preempts one of the pods in batch.yaml.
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
