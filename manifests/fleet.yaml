# Three cordoned ESP32-C3 Nodes without kubelets. They send no heartbeats, so they become unreachable after 15 seconds
# and get the NoExecute taint 15 seconds later.
#
# Try:
#   kubectl get nodes -L kube32.io/board            The nodes change from Ready to NotReady.
#   kubectl get events --field-selector involvedObject.kind=Node
#                                                   With --strict, only the latest 64 events are retained.
#   kubectl describe node greenhouse-0              Shows conditions, taints and capacity.
#
# To use one, run `python3 run.py kubelet --name greenhouse-0 --board esp32-c3`, then `kubectl uncordon greenhouse-0`.
---
apiVersion: v1
kind: Node
metadata:
  name: greenhouse-0
  labels:
    kubernetes.io/hostname: greenhouse-0
    kubernetes.io/arch: riscv32
    kube32.io/board: esp32-c3
    node-role.kubernetes.io/worker: ""
    site: greenhouse
spec:
  unschedulable: true
status:
  capacity:
    { cpu: "1", memory: 320Ki, esp32.io/gpio: "8", esp32.io/i2c: "1", esp32.io/uart: "1", esp32.io/adc: "4" }
  allocatable:
    { cpu: "1", memory: 224Ki, esp32.io/gpio: "8", esp32.io/i2c: "1", esp32.io/uart: "1", esp32.io/adc: "4" }
  conditions:
    - { type: Ready, status: "True", reason: KubeletReady, message: kubelet is posting ready status }
---
apiVersion: v1
kind: Node
metadata:
  name: greenhouse-1
  labels:
    kubernetes.io/hostname: greenhouse-1
    kubernetes.io/arch: riscv32
    kube32.io/board: esp32-c3
    node-role.kubernetes.io/worker: ""
    site: greenhouse
spec:
  unschedulable: true
status:
  capacity:
    { cpu: "1", memory: 320Ki, esp32.io/gpio: "8", esp32.io/i2c: "1", esp32.io/uart: "1", esp32.io/adc: "4" }
  allocatable:
    { cpu: "1", memory: 224Ki, esp32.io/gpio: "8", esp32.io/i2c: "1", esp32.io/uart: "1", esp32.io/adc: "4" }
  conditions:
    - { type: Ready, status: "True", reason: KubeletReady, message: kubelet is posting ready status }
---
apiVersion: v1
kind: Node
metadata:
  name: greenhouse-2
  labels:
    kubernetes.io/hostname: greenhouse-2
    kubernetes.io/arch: riscv32
    kube32.io/board: esp32-c3
    node-role.kubernetes.io/worker: ""
    site: greenhouse
spec:
  unschedulable: true
status:
  capacity:
    { cpu: "1", memory: 320Ki, esp32.io/gpio: "8", esp32.io/i2c: "1", esp32.io/uart: "1", esp32.io/adc: "4" }
  allocatable:
    { cpu: "1", memory: 224Ki, esp32.io/gpio: "8", esp32.io/i2c: "1", esp32.io/uart: "1", esp32.io/adc: "4" }
  conditions:
    - { type: Ready, status: "True", reason: KubeletReady, message: kubelet is posting ready status }
