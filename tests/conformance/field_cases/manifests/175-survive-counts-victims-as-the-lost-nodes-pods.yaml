# A placeholder of low priority keeps room free on linux-1. If linux-0 fails, `web` moves there and preempts it.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: spare}
value: -1
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: main, image: app, resources: {requests: {cpu: 2500m}}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: spare}
spec:
  replicas: 1
  selector: {matchLabels: {app: spare}}
  template:
    metadata: {labels: {app: spare}}
    spec:
      priorityClassName: spare
      nodeSelector: {kubernetes.io/hostname: linux-1}
      containers: [{name: main, image: app, resources: {requests: {cpu: 2500m}}}]
