# Two replicas of the controller, which elect a leader. ../local-programs.yaml runs controller.py for each.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: fleet-controller
spec:
  replicas: 2
  selector:
    matchLabels: {app: fleet-controller}
  template:
    metadata:
      labels: {app: fleet-controller}
    spec:
      serviceAccountName: fleet-controller
      containers:
        - name: controller
          image: example.com/fleet-controller:1.0
          args: ["--identity=$(POD_NAME)"]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
