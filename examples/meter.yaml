# A Deployment that takes its settings from environment variables, because a real board gives a module no arguments and
# mounts no ConfigMap. See docs/how-to/real-boards.md. The echo server in kube32's firmware stands in for your module.
apiVersion: v1
kind: ConfigMap
metadata:
  name: meter
data:
  RATE: "10"
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: meter
spec:
  replicas: 1
  selector:
    matchLabels: { app: meter }
  template:
    metadata:
      labels: { app: meter }
    spec:
      containers:
        - name: meter
          image: wasm://embedded/echo
          env:
            - { name: UNIT, value: celsius }
          envFrom:
            - configMapRef: { name: meter }
          resources:
            requests: { memory: 24Ki }
