# Two replicas that must run on different nodes. Kestrel follows the anti-affinity, which kube32's scheduler ignores.
# The default profile therefore warns about it; use --profile kestrel.
apiVersion: apps/v1
kind: Deployment
metadata: {name: spread}
spec:
  replicas: 2
  selector: {matchLabels: {app: spread}}
  template:
    metadata: {labels: {app: spread}}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: spread}}}
      containers:
        - name: echo
          image: wasm://embedded/echo
          resources: {requests: {cpu: 100m, memory: 12Ki}}
