# Objects that both kube32 0.2 and Kubernetes accept. Every field that their schema allows at any place is changed, so
# an object needs only to contain each nested type. `pod` is the spec that all workloads share.
pod: &pod
  nodeSelector: { zone: a }
  tolerations: [{ key: wet, operator: Equal, value: "yes", effect: NoExecute, tolerationSeconds: 5 }]
  securityContext: { runAsUser: 1 }
  imagePullSecrets: [{ name: registry }]
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
          - matchExpressions: [{ key: zone, operator: In, values: [a] }]
            matchFields: [{ key: metadata.name, operator: In, values: [a] }]
      preferredDuringSchedulingIgnoredDuringExecution:
        - { weight: 1, preference: { matchExpressions: [{ key: zone, operator: In, values: [a] }] } }
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: zone
          labelSelector: { matchLabels: { app: db } }
          namespaceSelector: { matchLabels: { team: a } }
          namespaces: [default]
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 1
          podAffinityTerm:
            topologyKey: zone
            labelSelector: { matchExpressions: [{ key: app, operator: In, values: [web] }] }
  topologySpreadConstraints:
    - { maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: { matchLabels: { app: web } } }
  volumes:
    - { name: data, persistentVolumeClaim: { claimName: data } }
    - { name: unused, emptyDir: {} }
  initContainers: [{ name: init, image: embedded/echo, resources: { requests: { memory: 1Ki } } }]
  containers:
    - name: main
      image: embedded/echo
      args: [a]
      ports: [{ name: web, containerPort: 80 }, { name: admin, containerPort: 81 }, { containerPort: 82 }]
      env: [{ name: A, value: a }, { name: B, valueFrom: { configMapKeyRef: { name: c, key: k } } }]
      envFrom: [{ secretRef: { name: s } }]
      securityContext: { capabilities: { add: [LED] } }
      volumeMounts: [{ name: data, mountPath: /data }]
      startupProbe: { httpGet: { port: 81 } }
      readinessProbe: { httpGet: { port: web, path: /ready } }
      livenessProbe: { httpGet: { port: web }, periodSeconds: 5 }
      resources:
        requests: { cpu: 1m, memory: 16Ki, esp32.io/psram: 1Ki, esp32.io/gpio-4: "1", hardware.kube32.io/led: "1" }
        limits: { cpu: "1", memory: 32Ki, ephemeral-storage: 1Ki, esp32.io/psram: 1Ki, esp32.io/gpio-4: "1" }
    - { name: second, image: embedded/echo, resources: { limits: { esp.io/adc: "1" } } }
parts:
  - &template { metadata: { labels: { app: web }, annotations: { note: a } }, spec: *pod }
  - &selector { matchLabels: { app: web }, matchExpressions: [{ key: app, operator: In, values: [web] }] }
  - &job
    completionMode: Indexed
    completions: 2
    template: { metadata: { labels: { app: web } }, spec: { <<: *pod, restartPolicy: Never } }
  - &claim { accessModes: [ReadWriteOnce], resources: { requests: { storage: 8Ki } } }
  - &scaling { selectPolicy: Max, policies: [{ type: Pods, value: 1, periodSeconds: 15 }] }
  - &backend { service: { name: web, port: { number: 80 } } }
objects:
  - { apiVersion: v1, kind: Pod, spec: *pod }
  - apiVersion: apps/v1
    kind: Deployment
    spec:
      replicas: 0
      selector: *selector
      template: *template
      strategy: { type: RollingUpdate, rollingUpdate: { maxSurge: 1, maxUnavailable: 1 } }
  - { apiVersion: apps/v1, kind: ReplicaSet, spec: { replicas: 0, selector: *selector, template: *template } }
  - apiVersion: apps/v1
    kind: DaemonSet
    spec:
      selector: *selector
      template: *template
      updateStrategy: { type: RollingUpdate, rollingUpdate: { maxUnavailable: 1 } }
  - apiVersion: apps/v1
    kind: StatefulSet
    spec:
      replicas: 0
      serviceName: web
      ordinals: { start: 1 }
      selector: *selector
      template: { <<: *template, spec: { <<: *pod, volumes: [] } }
      updateStrategy: { type: RollingUpdate, rollingUpdate: { partition: 1 } }
      persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain }
      volumeClaimTemplates: [{ metadata: { name: data }, spec: *claim }]
  - { apiVersion: batch/v1, kind: Job, spec: { <<: *job, suspend: true } }
  - apiVersion: batch/v1
    kind: CronJob
    spec: { schedule: "0 0 1 1 *", jobTemplate: { metadata: { labels: { app: web } }, spec: *job } }
  - { apiVersion: v1, kind: PersistentVolumeClaim, spec: *claim }
  - { apiVersion: v1, kind: Service, spec: { selector: { app: web }, ports: [{ name: web, port: 80, targetPort: 80 }] } }
  - { apiVersion: v1, kind: ConfigMap, data: { key: value } }
  - { apiVersion: v1, kind: Secret, data: { key: dg== }, stringData: { other: value } }
  - { apiVersion: v1, kind: ServiceAccount }
  - { apiVersion: v1, kind: Namespace, spec: { finalizers: [kubernetes] } }
  - { apiVersion: v1, kind: Node, spec: { taints: [{ key: wet, value: "yes", effect: NoSchedule }] } }
  - { apiVersion: v1, kind: Event, involvedObject: { kind: Pod, name: web, namespace: default }, reason: Seen }
  - { apiVersion: coordination.k8s.io/v1, kind: Lease, spec: { holderIdentity: me } }
  - { apiVersion: v1, kind: ResourceQuota, spec: { hard: { requests.storage: 1Mi } } }
  - apiVersion: v1
    kind: LimitRange
    spec:
      limits:
        - { type: Container, max: { memory: 1Mi }, default: { cpu: "1" }, defaultRequest: { cpu: 1m } }
        - { type: Pod, min: { memory: 1Ki }, maxLimitRequestRatio: { cpu: "1000" } }
        - { type: PersistentVolumeClaim, max: { storage: 1Mi } }
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    spec:
      scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: absent }
      maxReplicas: 3
      metrics:
        - { type: Resource, resource: { name: cpu, target: { type: Utilization, averageUtilization: 50 } } }
        - { type: Resource, resource: { name: memory, target: { type: AverageValue, averageValue: 8Ki } } }
      behavior: { scaleUp: *scaling, scaleDown: *scaling }
  - { apiVersion: policy/v1, kind: PodDisruptionBudget, spec: { minAvailable: 1, selector: *selector } }
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    rules: [{ apiGroups: [apps], resources: [deployments], resourceNames: [web], verbs: [get] }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: web }
    subjects: [{ kind: ServiceAccount, name: web, namespace: default }]
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    spec: { rules: [{ host: a.example, http: { paths: [{ path: /, pathType: Prefix, backend: *backend }] } }] }
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    spec:
      podSelector: *selector
      policyTypes: [Ingress, Egress]
      ingress: [{ from: [{ podSelector: *selector }], ports: [{ port: web }] }]
      egress:
        - to: [{ namespaceSelector: *selector }, { ipBlock: { cidr: 192.0.2.0/24, except: [192.0.2.0/25] } }]
          ports: [{ protocol: TCP, port: 80, endPort: 81 }]
  - apiVersion: kube32.io/v1
    kind: Device
    spec:
      driver: bme688
      nodeName: absent
      nodeSelector: { zone: a }
      config: { mode: fast }
      i2c: { bus: 0, address: "0x76", mux: { address: "0x70", channel: 1 } }
  - { apiVersion: kube32.io/v1, kind: Checkpoint, spec: { podName: absent, action: Save } }
  - apiVersion: kube32.io/v1
    kind: FirmwareRollout
    spec:
      sha256: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
      nodeSelector: { ring: canary }
