apiVersion: apps/v1
kind: Deployment
metadata:
  name: sensor
spec:
  replicas: 6
  selector:
    matchLabels: {app: sensor}
  template:
    metadata:
      labels: {app: sensor}
    spec:
      containers:
        - name: read
          image: sensor
          resources:
            requests: {memory: 24Ki, esp32.io/gpio: "2"}
            limits: {esp32.io/gpio: "2"}
