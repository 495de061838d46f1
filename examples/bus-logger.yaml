# A pod of the default priority that holds the only I2C bus of the cardputer. The pod in bus-alarm.yaml preempts it.
apiVersion: v1
kind: Pod
metadata: {name: logger}
spec:
  nodeSelector: {kube32.io/board: cardputer}
  containers:
    - name: logger
      image: wasm://embedded/echo
      resources: {limits: {memory: 12Ki, esp32.io/i2c-bus-0: "1"}}
