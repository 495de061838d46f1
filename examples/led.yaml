apiVersion: v1
kind: Pod
metadata: { name: led }
spec:
  containers:
    - name: led
      image: wasm://embedded/echo
      resources:
        requests: { memory: 24Ki, esp32.io/gpio: "2" }
        limits: { memory: 24Ki, esp32.io/gpio: "2" }
