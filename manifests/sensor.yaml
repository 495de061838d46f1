# A DaemonSet that reads a temperature sensor on the first I2C bus of every ESP32-S3.
#
# Try:
#   kubectl get daemonset sensor                    Each matching node has one pod; those in fleet.yaml do not match.
#   kubectl get pods -l app=sensor -o wide          Each pod selects its node by kubernetes.io/hostname.
#   kubectl get node esp32-node-01 -o jsonpath='{.status.allocatable.esp32\.io/i2c}'
#                                                   One of the two buses is still available.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: sensor
  labels: { app: sensor }
spec:
  selector:
    matchLabels: { app: sensor }
  template:
    metadata:
      labels: { app: sensor, serves: status }
      annotations:
        sim.kube32.io/log: "t=21.5 C\n"
    spec:
      nodeSelector: { esp32.io/chip: esp32-s3 }
      containers:
        - name: sensor
          image: ghcr.io/example/bme280:2.0
          ports:
            - { name: status, containerPort: 9090 }
          resources:
            requests: { memory: 16Ki }
            limits: { memory: 16Ki, esp32.io/i2c-bus-0: "1" }
