# The webhook server. Its image does not exist: ../local-programs.yaml runs webhook.py instead.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: guard
spec:
  replicas: 1
  selector:
    matchLabels: {app: guard}
  template:
    metadata:
      labels: {app: guard}
    spec:
      serviceAccountName: guard
      containers:
        - name: webhook
          image: example.com/guard:1.0
