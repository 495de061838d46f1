# A cluster with many kinds and fields. No quota limits its pods, because that would hide a controller's loop.
apiVersion: v1
kind: Node
metadata:
  name: a
  labels: {kubernetes.io/hostname: a, kubernetes.io/os: linux, topology.kubernetes.io/zone: east}
spec:
  taints:
  - {key: spot, value: 'yes', effect: PreferNoSchedule}
status:
  capacity: {cpu: '8', memory: 16Gi, pods: '110'}
  allocatable: {cpu: '8', memory: 16Gi, pods: '110'}
  conditions:
  - {type: Ready, status: 'True', reason: KubeletReady}
---
apiVersion: v1
kind: Node
metadata:
  name: b
  labels: {kubernetes.io/hostname: b, kubernetes.io/os: linux, topology.kubernetes.io/zone: west}
status:
  capacity: {cpu: '8', memory: 16Gi, pods: '110'}
  allocatable: {cpu: '8', memory: 16Gi, pods: '110'}
  conditions:
  - {type: Ready, status: 'True', reason: KubeletReady}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: high}
value: 100
---
apiVersion: node.k8s.io/v1
kind: RuntimeClass
metadata: {name: sandbox}
handler: runsc
overhead:
  podFixed: {cpu: 10m}
scheduling:
  nodeSelector: {kubernetes.io/os: linux}
  tolerations:
  - {key: spot, operator: Exists}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {mode: fast}
---
apiVersion: v1
kind: Secret
metadata: {name: login}
data: {password: eA==}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: web}
imagePullSecrets:
- {name: login}
secrets:
- {name: login}
---
apiVersion: v1
kind: Secret
metadata:
  name: token
  annotations: {kubernetes.io/service-account.name: web}
type: kubernetes.io/service-account-token
---
apiVersion: v1
kind: LimitRange
metadata: {name: limits}
spec:
  limits:
  - type: Container
    default: {cpu: 500m}
    defaultRequest: {cpu: 10m}
    max: {cpu: '2'}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: quota}
spec:
  hard: {count/deployments.apps: '9'}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: disk}
provisioner: disk.example.com
volumeBindingMode: WaitForFirstConsumer
allowedTopologies:
- matchLabelExpressions:
  - key: topology.kubernetes.io/zone
    values: [east, west]
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: disk.example.com}
spec: {attachRequired: true, storageCapacity: true}
---
apiVersion: storage.k8s.io/v1
kind: CSINode
metadata: {name: a}
spec:
  drivers:
  - name: disk.example.com
    nodeID: a
    topologyKeys: [topology.kubernetes.io/zone]
    allocatable: {count: 5}
---
apiVersion: storage.k8s.io/v1
kind: CSINode
metadata: {name: b}
spec:
  drivers:
  - {name: disk.example.com, nodeID: b}
---
apiVersion: storage.k8s.io/v1
kind: CSIStorageCapacity
metadata: {name: cap}
storageClassName: disk
capacity: 100Gi
nodeTopology:
  matchLabels: {kubernetes.io/os: linux}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk-1}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  storageClassName: manual
  csi: {driver: disk.example.com, volumeHandle: one}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions:
        - key: kubernetes.io/os
          operator: In
          values: [linux]
---
apiVersion: v1
kind: PersistentVolume
metadata:
  name: spare
  labels: {tier: spare}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  storageClassName: manual2
  hostPath: {path: /data}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: waiting}
spec:
  accessModes: [ReadWriteOnce]
  storageClassName: manual2
  selector:
    matchExpressions:
    - key: tier
      operator: In
      values: [spare]
  resources:
    requests: {storage: 5Gi}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: later}
spec:
  accessModes: [ReadWriteOnce]
  storageClassName: disk
  resources:
    requests: {storage: 1Gi}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: gpu}
spec:
  selectors:
  - cel: {expression: device.driver == "gpu.example.com"}
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: gpus-a}
spec:
  driver: gpu.example.com
  nodeName: a
  pool: {name: a, generation: 1, resourceSliceCount: 1}
  devices:
  - name: one
    attributes:
      model: {string: big}
    capacity:
      memory: {value: 1Gi}
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: gpus-b}
spec:
  driver: gpu.example.com
  nodeName: b
  pool: {name: b, generation: 1, resourceSliceCount: 1}
  devices:
  - name: one
    attributes:
      model: {string: big}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: gpu}
spec:
  spec:
    devices:
      requests:
      - name: gpu
        exactly: {deviceClassName: gpu}
      constraints:
      - {matchAttribute: gpu.example.com/model}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      serviceAccountName: web
      priorityClassName: high
      runtimeClassName: sandbox
      nodeSelector: {kubernetes.io/os: linux}
      hostAliases:
      - ip: 10.0.0.9
        hostnames: [old]
      securityContext:
        runAsUser: 5
        sysctls:
        - {name: net.ipv4.tcp_syncookies, value: '1'}
        seccompProfile: {type: RuntimeDefault}
      tolerations:
      - {key: spot, operator: Equal, value: 'yes', effect: PreferNoSchedule}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels: {app: web}
      - maxSkew: 2
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        labelSelector:
          matchLabels: {app: web}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: kubernetes.io/os
                operator: In
                values: [linux]
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 1
            preference:
              matchExpressions:
              - key: size
                operator: Gt
                values: ['1']
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchExpressions:
              - key: app
                operator: In
                values: [none]
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: web}
      initContainers:
      - name: init
        image: busybox
        command: ['true']
      containers:
      - name: web
        image: web
        ports:
        - {name: http, containerPort: 80}
        resources:
          requests: {cpu: 100m, memory: 64Mi}
        envFrom:
        - configMapRef: {name: settings}
        - secretRef: {name: login}
        env:
        - {name: A, value: b}
        - name: MODE
          valueFrom:
            configMapKeyRef: {name: settings, key: mode}
        - name: PASSWORD
          valueFrom:
            secretKeyRef: {name: login, key: password}
        - name: POD
          valueFrom:
            fieldRef: {fieldPath: metadata.name}
        - name: CPU
          valueFrom:
            resourceFieldRef: {resource: limits.cpu}
        readinessProbe:
          httpGet:
            port: http
            httpHeaders:
            - {name: a, value: b}
        livenessProbe:
          exec:
            command: ['true']
        startupProbe:
          tcpSocket: {port: 80}
        lifecycle:
          preStop:
            sleep: {seconds: 1}
          postStart:
            exec:
              command: ['true']
        volumeMounts:
        - {name: settings, mountPath: /settings}
        - {name: login, mountPath: /login}
        - {name: tmp, mountPath: /tmp}
        - {name: host, mountPath: /host}
      volumes:
      - name: settings
        configMap:
          name: settings
          items:
          - {key: mode, path: mode}
      - name: login
        secret: {secretName: login}
      - name: tmp
        emptyDir: {}
      - name: host
        hostPath: {path: /var/log}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector:
    matchLabels: {app: db}
  template:
    metadata:
      labels: {app: db}
    spec:
      containers:
      - name: db
        image: db
        volumeMounts:
        - {name: data, mountPath: /data}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec:
      accessModes: [ReadWriteOnce]
      storageClassName: manual
      resources:
        requests: {storage: 1Gi}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector:
    matchExpressions:
    - key: app
      operator: In
      values: [agent]
  template:
    metadata:
      labels: {app: agent}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: agent
        image: agent
        ports:
        - {containerPort: 9, hostPort: 9}
---
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: train}
spec:
  selector:
    matchLabels: {app: train}
  template:
    metadata:
      labels: {app: train}
    spec:
      automountServiceAccountToken: false
      resourceClaims:
      - {name: gpu, resourceClaimTemplateName: gpu}
      containers:
      - name: c
        image: c
        resources:
          claims:
          - {name: gpu}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: legacy}
spec:
  template:
    metadata:
      labels: {app: legacy}
    spec:
      automountServiceAccountToken: false
      readinessGates:
      - {conditionType: example.com/ok}
      containers:
      - {name: c, image: c}
---
apiVersion: v1
kind: Pod
metadata: {name: huge}
spec:
  automountServiceAccountToken: false
  containers:
  - name: c
    image: c
    resources:
      requests: {memory: 99Gi}
---
apiVersion: batch/v1
kind: Job
metadata: {name: batch}
spec:
  completionMode: Indexed
  completions: 2
  parallelism: 1
  ttlSecondsAfterFinished: 60
  backoffLimitPerIndex: 1
  successPolicy:
    rules:
    - {succeededIndexes: 0-1}
  podFailurePolicy:
    rules:
    - action: FailJob
      onExitCodes:
        operator: In
        values: [3]
    - action: Ignore
      onPodConditions:
      - {type: DisruptionTarget}
  template:
    spec:
      automountServiceAccountToken: false
      restartPolicy: Never
      containers:
      - name: c
        image: c
        command: [sh, -c, sleep 20; exit 1]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: tick}
spec:
  schedule: '* * * * *'
  timeZone: Europe/Paris
  jobTemplate:
    spec:
      template:
        spec:
          automountServiceAccountToken: false
          restartPolicy: Never
          containers:
          - name: c
            image: c
            command: ['true']
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec:
  minReplicas: 2
  maxReplicas: 4
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  behavior:
    scaleDown:
      policies:
      - {type: Pods, value: 1, periodSeconds: 60}
  metrics:
  - type: Resource
    resource:
      name: cpu
      target: {type: Utilization, averageUtilization: 80}
  - type: ContainerResource
    containerResource:
      name: memory
      container: web
      target: {type: AverageValue, averageValue: 1Gi}
  - type: Pods
    pods:
      metric: {name: qps}
      target: {type: AverageValue, averageValue: '1'}
  - type: External
    external:
      metric: {name: queue}
      target: {type: Value, value: '1'}
  - type: Object
    object:
      describedObject: {apiVersion: v1, kind: Service, name: web}
      metric: {name: hits}
      target: {type: Value, value: '1'}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec:
  minAvailable: 50%
  selector:
    matchExpressions:
    - key: app
      operator: In
      values: [web]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: LoadBalancer
  selector: {app: web}
  ports:
  - {name: http, port: 80, targetPort: http}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec:
  clusterIP: None
  selector: {app: db}
  ports:
  - {port: 5432}
---
apiVersion: v1
kind: Service
metadata: {name: outside}
spec:
  ports:
  - {port: 80}
---
apiVersion: v1
kind: Endpoints
metadata: {name: outside}
subsets:
- addresses:
  - {ip: 10.9.9.9}
  ports:
  - {port: 80}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  ingressClassName: nginx
  defaultBackend:
    service:
      name: web
      port: {name: http}
  rules:
  - host: a.example.com
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service:
            name: web
            port: {number: 80}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ovens.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: ovens, kind: Oven}
  versions:
  - name: v1
    served: true
    storage: true
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.n, statusReplicasPath: .status.n}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            required: [n]
            properties:
              n: {type: integer}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: named}
spec:
  paramKind: {apiVersion: v1, kind: ConfigMap}
  matchConstraints:
    resourceRules:
    - apiGroups: ['']
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
  matchConditions:
  - {name: all, expression: 'true'}
  variables:
  - {name: v, expression: '1'}
  auditAnnotations:
  - {key: k, valueExpression: '''v'''}
  validations:
  - {expression: variables.v == 1, message: 'no'}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: named}
spec:
  policyName: named
  validationActions: [Deny]
  paramRef: {name: settings, namespace: default, parameterNotFoundAction: Allow}
  matchResources:
    namespaceSelector:
      matchExpressions:
      - {key: x, operator: DoesNotExist}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: mut}
spec:
  reinvocationPolicy: Never
  paramKind: {apiVersion: v1, kind: ConfigMap}
  variables:
  - {name: v, expression: '''1'''}
  matchConditions:
  - {name: a, expression: 'true'}
  matchConstraints:
    resourceRules:
    - apiGroups: ['']
      apiVersions: [v1]
      operations: [CREATE]
      resources: [pods]
  mutations:
  - patchType: ApplyConfiguration
    applyConfiguration: {expression: 'Object{metadata: Object.metadata{labels: {"m": "1"}}}'}
  - patchType: JSONPatch
    jsonPatch: {expression: '[JSONPatch{op: "add", path: "/metadata/labels/j", value: "1"}]'}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: mut}
spec:
  policyName: mut
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
---
apiVersion: v1
kind: Pod
metadata: {name: eph}
spec:
  nodeName: a
  containers:
  - name: c
    image: c
    command: [sh, -c, ls /e /p /d /l; sleep 999]
    volumeMounts:
    - {name: e, mountPath: /e}
    - {name: p, mountPath: /p}
    - {name: d, mountPath: /d}
  volumes:
  - name: e
    emptyDir: {}
  - name: d
    downwardAPI:
      items:
      - path: a
        fieldRef: {fieldPath: metadata.name}
  - name: p
    projected:
      sources:
      - configMap:
          name: settings
          items:
          - {key: mode, path: m}
      - secret: {name: login}
      - serviceAccountToken: {path: t}
