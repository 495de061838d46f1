apiVersion: apps/v1
kind: Deployment
metadata:
  name: camera
spec:
  replicas: 4
  selector:
    matchLabels: {app: camera}
  template:
    metadata:
      labels: {app: camera}
    spec:
      nodeSelector:
        kube32.io/board: esp32-s3
      containers:
        - name: grab
          image: camera
          resources:
            requests: {memory: 140Ki, esp32.io/gpio: "8"}
            limits: {esp32.io/gpio: "8"}
