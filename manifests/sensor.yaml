# A DaemonSet that reads the internal temperature sensor of every ESP32-S3.
#
# Each matching node has one pod, which selects it by kubernetes.io/hostname:
#   kubectl --kubeconfig ~/.kube/kube32-sim get daemonset sensor
#   kubectl --kubeconfig ~/.kube/kube32-sim get pods -l app=sensor -o wide
# In the simulator, the logs come from an annotation:
#   kubectl --kubeconfig ~/.kube/kube32-sim logs -l app=sensor
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: sensor
  labels: { app: sensor }
spec:
  updateStrategy: { type: RollingUpdate }  # kube32 sets no default, and kubectl needs it to follow a rollout.
  selector:
    matchLabels: { app: sensor }
  template:
    metadata:
      labels: { app: sensor, serves: status }
      annotations:
        sim.kube32.io/log: "t=21.5 C\n"
    spec:
      nodeSelector: { kubernetes.io/arch: xtensa }
      containers:
        - name: sensor
          image: wasm://embedded/driver-chip-temp
          ports:
            - { name: status, containerPort: 7000 }
          resources:
            requests: { memory: 3Ki, hardware.kube32.io/chip-temp: "1", hardware.kube32.io/ipc: "1" }
            limits: { memory: 3Ki, hardware.kube32.io/chip-temp: "1", hardware.kube32.io/ipc: "1" }
