# A Deployment of three LED blinkers, each of which requests GPIO pins and a little memory. The image is a placeholder:
# the echo server in kube32's firmware.
#
# Nodes with more free memory and pins are preferred, and allocatable shrinks as pods start:
#   kubectl --kubeconfig ~/.kube/kube32-sim get pods -l app=blinky -o wide
#   kubectl --kubeconfig ~/.kube/kube32-sim describe node esp32-node-01
# Pods that do not fit stay Pending. The Deployment owns them directly, without a ReplicaSet:
#   kubectl --kubeconfig ~/.kube/kube32-sim scale deployment blinky --replicas 40
#   kubectl --kubeconfig ~/.kube/kube32-sim get deployment blinky -o wide
# Forty replicas also take the pins that i2c-scan.yaml needs, so delete them before you apply it:
#   kubectl --kubeconfig ~/.kube/kube32-sim delete deployment blinky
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
