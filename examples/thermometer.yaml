# The temperature sensor that is built into the chip of esp32-node-02.
apiVersion: kube32.io/v1
kind: Device
metadata:
  name: thermometer
spec:
  driver: chip-temp
  nodeName: esp32-node-02
  idleSeconds: 60
