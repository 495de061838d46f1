# The preview ignores a quota on storage.
apiVersion: v1
kind: ResourceQuota
metadata: {name: storage}
spec: {hard: {requests.storage: 25Gi}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 3
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
      - {name: main, image: registry.example/db:1, resources: {requests: {cpu: "100m"}}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: standard, accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
