# A Job that scans I2C bus 0 twice. In the simulator, annotations set the run time and the logs.
#
# The pods run one at a time, because each claims the bus:
#   kubectl --kubeconfig ~/.kube/kube32-sim get job i2c-scan -w
# Completed pods remain but use no memory:
#   kubectl --kubeconfig ~/.kube/kube32-sim get pods -l app=i2c-scan
#   kubectl --kubeconfig ~/.kube/kube32-sim logs -l app=i2c-scan
#
# Add sim.kube32.io/exit-code: "1" to make the pods fail until the Job exceeds its backoffLimit.
apiVersion: batch/v1
kind: Job
metadata:
  name: i2c-scan
spec:
  completions: 2
  backoffLimit: 2
  template:
    metadata:
      labels: { app: i2c-scan }
      annotations:
        # A board gives its lowest free pins to pods such as blinky, so avoid the default pins of this bus, 8 and 9.
        kube32.io/i2c-bus-0: sda=47,scl=48
        sim.kube32.io/run-seconds: "3"
        sim.kube32.io/log: "found a device at 0x77\n"
    spec:
      restartPolicy: Never
      nodeSelector: { kube32.io/board: generic }  # Modules that run to completion need a board with PSRAM.
      containers:
        - name: scan
          image: wasm://embedded/i2cscan
          resources:
            requests: { memory: 64Ki, esp32.io/i2c-bus-0: "1" }
            limits: { memory: 64Ki, esp32.io/i2c-bus-0: "1" }
