# The greenhouse's next workload, for the capacity plan in docs/tutorial/fleet.md. The image is a placeholder.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: lamps
spec:
  replicas: 30
  selector:
    matchLabels: { app: lamps }
  template:
    metadata:
      labels: { app: lamps }
    spec:
      containers:
        - name: lamp
          image: wasm://embedded/echo
          resources:
            requests: { memory: 34Ki, esp32.io/gpio: "2" }
