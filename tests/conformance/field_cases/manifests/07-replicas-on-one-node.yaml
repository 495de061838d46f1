apiVersion: apps/v1
kind: Deployment
metadata: {name: tiny}
spec:
  replicas: 4
  selector:
    matchLabels: {app: tiny}
  template:
    metadata:
      labels: {app: tiny}
    spec:
      containers:
      - name: main
        image: registry.example/tiny:1
