apiVersion: apps/v1
kind: Deployment
metadata: {name: proxy}
spec:
  replicas: 3
  selector:
    matchLabels: {app: proxy}
  template:
    metadata:
      labels: {app: proxy}
    spec:
      containers:
      - name: main
        image: registry.example/proxy:1
        ports:
        - {containerPort: 8080, hostPort: 8080}
