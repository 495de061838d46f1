# A Job that runs four ADC calibrations, two at a time. An annotation sets how long each container runs.
#
# Try:
#   kubectl get job calibration -w                  Two pods complete every three to four seconds.
#   kubectl get pods -l app=calibration             Completed pods remain but use no memory.
#   kubectl logs -l app=calibration                 The logs come from an annotation.
#
# Add sim.kube32.io/exit-code: "1" to make the pods fail until the Job exceeds its backoffLimit.
apiVersion: batch/v1
kind: Job
metadata:
  name: calibration
spec:
  completions: 4
  parallelism: 2
  backoffLimit: 2
  template:
    metadata:
      labels: { app: calibration }
      annotations:
        sim.kube32.io/run-seconds: "3"
        sim.kube32.io/log: "offset -3 mV, gain 1.002\n"
    spec:
      restartPolicy: Never
      containers:
        - name: calibrate
          image: ghcr.io/example/adc-calibration:1.0
          resources:
            requests: { memory: 32Ki }
            limits: { memory: 32Ki, esp32.io/adc: "2" }
