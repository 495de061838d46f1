# An urgent pod that needs the bus of the pod in bus-logger.yaml. With --profile kestrel, it preempts that pod.
# The default profile warns about priorityClassName, because kube32's scheduler ignores it.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: urgent}
value: 1000
---
apiVersion: v1
kind: Pod
metadata: {name: alarm}
spec:
  priorityClassName: urgent
  nodeSelector: {kube32.io/board: cardputer}
  containers:
    - name: alarm
      image: wasm://embedded/echo
      resources: {limits: {memory: 12Ki, esp32.io/i2c-bus-0: "1"}}
