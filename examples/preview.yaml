apiVersion: sim.kube32.io/v1alpha1
kind: SchedulingPreview
spec:
  pods:
  - metadata:
      name: sensor
    spec:
      containers:
      - name: sensor
        image: sensor:1.0
        resources:
          requests:
            memory: 40Ki
            esp32.io/gpio: "6"
      nodeSelector:
        kubernetes.io/hostname: esp32-node-02
