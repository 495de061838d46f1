# The preview says that a fix repairs a StatefulSet whose pod is Pending.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
      - {name: main, image: registry.example/db:1, resources: {requests: {cpu: "50"}}}
