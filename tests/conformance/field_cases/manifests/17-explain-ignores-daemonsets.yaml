# --explain suggests changes that a DaemonSet would undo.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      containers:
      - name: main
        image: registry.example/agent:1
        resources:
          requests: {cpu: 1200m}
