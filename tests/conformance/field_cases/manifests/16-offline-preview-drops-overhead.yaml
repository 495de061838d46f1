# An offline preview silently ignores the overhead of a RuntimeClass.
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata: {name: sandbox, labels: {part: class}}
handler: sandbox
overhead: {podFixed: {memory: 4Gi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker, labels: {part: app}}
spec:
  replicas: 6
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec:
      runtimeClassName: sandbox
      containers:
      - name: main
        image: registry.example/worker:1
        resources:
          requests: {memory: 4Gi}
