# A Deployment of three LED blinkers, each of which requests GPIO pins and a little memory. The image is a placeholder:
# the echo server in kube32's firmware.
#
# Try:
#   kubectl get pods -l app=blinky -o wide          Nodes with more free memory and pins are preferred.
#   kubectl describe node esp32-node-01             Allocatable shrinks as pods start.
#   kubectl scale deployment blinky --replicas 40   Pods that do not fit stay Pending.
#   kubectl get deployment blinky -o wide           The Deployment owns its pods directly, without a ReplicaSet.
#
# Forty replicas also take the pins that i2c-scan.yaml needs. Run `kubectl delete deployment blinky` before you apply it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: blinky
  labels: { app: blinky }
spec:
  replicas: 3
  selector:
    matchLabels: { app: blinky }
  template:
    metadata:
      labels: { app: blinky, serves: status }
      annotations:
        sim.kube32.io/log: "led on\nled off\n"
        sim.kube32.io/ready-after-seconds: "1"
    spec:
      containers:
        - name: blinky
          image: wasm://embedded/echo
          ports:
            - { name: status, containerPort: 7000 }
          resources:
            requests: { memory: 24Ki, esp32.io/gpio: "2" }
            limits: { memory: 24Ki, esp32.io/gpio: "2" }
