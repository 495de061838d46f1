apiVersion: v1
kind: ConfigMap
metadata:
  name: guarded
  finalizers: [example.com/hold]
