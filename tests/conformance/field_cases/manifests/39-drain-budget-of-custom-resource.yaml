# --drain reports a healthy budget as blocking if a custom resource owns the pods.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: brokers.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: brokers, kind: Broker}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
    subresources: {scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
---
apiVersion: example.com/v1
kind: Broker
metadata: {name: mq}
spec: {replicas: 2}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: mq}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: mq}}
---
apiVersion: v1
kind: Pod
metadata: {name: mq-0, labels: {app: mq}}
spec:
  containers:
  - {name: main, image: registry.example/mq:1}
---
apiVersion: v1
kind: Pod
metadata: {name: mq-1, labels: {app: mq}}
spec:
  containers:
  - {name: main, image: registry.example/mq:1}
