# The operator. Its image does not exist: ../local-programs.yaml runs blinky.py instead.
# Use it with --profile kubernetes. The default profile warns about the strategy, because kube32 does not follow it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: blinky-operator
spec:
  replicas: 1
  strategy: {type: Recreate}  # It elects no leader, so two must not run at once.
  selector:
    matchLabels: {app: blinky-operator}
  template:
    metadata:
      labels: {app: blinky-operator}
    spec:
      serviceAccountName: blinky-operator
      containers:
        - name: operator
          image: example.com/blinky-operator:1.0
          args: [--standalone, --namespace=default, "--liveness=http://0.0.0.0:18032/healthz"]
          env:
            - name: POD_ID  # Otherwise, kopf identifies itself by the user's name, and fails if the user has none.
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          readinessProbe:
            httpGet: {port: 18032, path: /healthz}
