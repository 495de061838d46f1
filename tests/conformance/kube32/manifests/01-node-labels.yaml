# Expected on kube32: both pods are Running, gatehouse on the control-plane node and pager on the
#   cardputer node.
apiVersion: v1
kind: Pod
metadata:
  name: gatehouse
spec:
  nodeSelector:
    node-role.kubernetes.io/control-plane: ''
  containers:
  - name: main
    image: wasm://embedded/echo
    resources:
      requests:
        memory: 64Ki
      limits:
        memory: 64Ki
---
apiVersion: v1
kind: Pod
metadata:
  name: pager
  annotations:
    kube32.io/rmt-tx: pin=2
spec:
  nodeSelector:
    kube32.io/board: cardputer
  containers:
  - name: main
    image: wasm://embedded/irremote
    resources:
      requests:
        memory: 12Ki
        esp32.io/rmt-tx: '1'
      limits:
        memory: 12Ki
