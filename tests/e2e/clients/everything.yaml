# Objects that make the simulator's controllers and kubelets write every kind that they know.
apiVersion: v1
kind: List
items:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec:
      selector: &selector {matchLabels: {app: web}}
      template: &template
        metadata: {labels: {app: web}}
        spec:
          initContainers: [{name: setup, image: "setup:1"}]
          containers: [{name: web, image: "web:1", resources: {requests: {cpu: 10m}}}]
  - {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent}, spec: {selector: *selector, template: *template}}
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      selector: *selector
      template: *template
      volumeClaimTemplates:
        - metadata: {name: data}
          spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  - {apiVersion: v1, kind: ReplicationController, metadata: {name: old}, spec: {template: *template}}
  - apiVersion: batch/v1
    kind: CronJob
    metadata: {name: report}
    spec:
      schedule: "* * * * *"
      jobTemplate:
        spec: {template: {spec: {restartPolicy: Never, containers: [{name: report, image: "report:1"}]}}}
  - apiVersion: batch/v1
    kind: Job
    metadata: {name: failing}
    spec:
      backoffLimit: 0
      template: {spec: {restartPolicy: Never, containers: [{name: main, image: "busybox:1", command: [sh, -c, exit 1]}]}}
  - apiVersion: v1
    kind: Pod
    metadata: {name: crashing}
    spec: {containers: [{name: main, image: "busybox:1", command: [sh, -c, exit 1]}]}
  - apiVersion: v1
    kind: Pod
    metadata: {name: unschedulable}
    spec: {nodeSelector: {missing: label}, containers: [{name: main, image: "web:1"}]}
  - apiVersion: v1
    kind: Pod
    metadata: {name: waiting}
    spec: {containers: [{name: main, image: "web:1", envFrom: [{secretRef: {name: missing}}]}]}
  - {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}}
  - {apiVersion: v1, kind: Service, metadata: {name: empty}, spec: {selector: {app: none}, ports: [{port: 80}]}}
  - {apiVersion: v1, kind: ResourceQuota, metadata: {name: pods}, spec: {hard: {pods: "100"}}}
  - {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web}, spec: {minAvailable: 1, selector: *selector}}
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {name: web}
    spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {name: dangling}
    spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: missing}}
  - {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: extra}, spec: {cidrs: [10.5.0.0/24]}}
  - apiVersion: v1
    kind: Secret
    metadata: {name: token, annotations: {kubernetes.io/service-account.name: default}}
    type: kubernetes.io/service-account-token
