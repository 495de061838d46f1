# Two low-priority pods that each use most of a node's CPU and take 8 seconds to terminate.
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
