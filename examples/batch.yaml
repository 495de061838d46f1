# Two pods that take most of a node each, and need a while to end.
apiVersion: v1
kind: Pod
metadata: {name: batch-0, labels: {app: batch}}
spec:
  containers:
    - name: batch
      image: registry.example.org/batch:v1
      resources: {requests: {cpu: "3"}}
      lifecycle: {preStop: {sleep: {seconds: 8}}}
---
apiVersion: v1
kind: Pod
metadata: {name: batch-1, labels: {app: batch}}
spec:
  containers:
    - name: batch
      image: registry.example.org/batch:v1
      resources: {requests: {cpu: "3"}}
      lifecycle: {preStop: {sleep: {seconds: 8}}}
