# The module `echo` is misspelled, and kube32 ignores the affinity.
apiVersion: apps/v1
kind: Deployment
metadata: {name: alarm}
spec:
  replicas: 3
  selector: {matchLabels: {app: alarm}}
  template:
    metadata: {labels: {app: alarm}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: alarm}}}
      containers: [{name: main, image: "wasm://embedded/ecko", resources: {requests: {memory: 16Ki}}}]
