# Valid objects by API version and kind. $name and $namespace are replaced.
v1/ConfigMap:
- {data: {a: b}, binaryData: {c: YQ==}}
- {data: {a: b}, immutable: true}
v1/Endpoints:
- subsets: [{addresses: [{ip: 10.1.0.1}], ports: [{name: http, port: 80}]}]
v1/Event:
- {involvedObject: &regarding {kind: Pod, name: web, namespace: $namespace}, reason: Started, message: text, type: Normal}
v1/LimitRange:
- spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 1Ti}}]}
- spec: {limits: [{type: Container, min: {cpu: 100m}, max: {cpu: "2"}, maxLimitRequestRatio: {cpu: "4"}}]}
v1/Namespace:
- {}
v1/Node:
- spec: {podCIDR: 10.1.0.0/24, taints: [{key: a, effect: NoSchedule}]}
  status: {capacity: {cpu: "1"}, conditions: [{type: Ready, status: "True"}], addresses: [{type: InternalIP, address: 10.1.0.1}]}
v1/PersistentVolume:
- spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: example.com, volumeHandle: a}}
- spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteMany], storageClassName: a, hostPath: {path: /a}}
v1/PersistentVolumeClaim:
- spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
v1/Pod:
- spec: &pod {containers: [{name: web, image: "web:1"}]}
- metadata: {labels: {app: web}}
  spec:
    nodeName: a
    serviceAccountName: a
    volumes: [{name: a, emptyDir: {}}, {name: b, persistentVolumeClaim: {claimName: a}}]
    resourceClaims: [{name: a, resourceClaimName: a}]
    initContainers: [{name: a, image: a, restartPolicy: Always}]
    containers:
    - {name: web, image: web, ports: [{containerPort: 80}], volumeMounts: [{name: a, mountPath: /a}], resources: {requests: {cpu: "1"}}}
- spec: {<<: *pod, restartPolicy: Never, schedulingGates: [{name: a}], nodeSelector: {a: b}}
v1/PodTemplate:
- template: &template {metadata: {labels: {app: web}}, spec: *pod}
v1/ReplicationController:
- spec: {template: *template}
v1/ResourceQuota:
- spec: {hard: {count/widgets.example.com: "5"}}
- spec: {hard: {pods: "5"}, scopes: [BestEffort], scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values: [a]}]}}
v1/Secret:
- {data: {a: YQ==}}
- {type: kubernetes.io/tls, stringData: {tls.crt: a, tls.key: b}, immutable: true}
v1/Service:
- spec: {selector: {app: web}, ports: &ports [{name: http, port: 80}]}
- spec: {type: NodePort, sessionAffinity: ClientIP, ports: *ports}
- spec: {type: LoadBalancer, externalTrafficPolicy: Local, ports: *ports}
- spec: {type: ExternalName, externalName: example.com}
- spec: {clusterIP: None}
v1/ServiceAccount:
- {}
apiregistration.k8s.io/v1/APIService:
- metadata: {name: v1.$name.example.org}
  spec: {group: $name.example.org, version: v1, groupPriorityMinimum: 100, versionPriority: 10}
apps/v1/ControllerRevision:
- {revision: 1, data: {a: b}}
apps/v1/DaemonSet:
- spec: &workload {selector: &selector {matchLabels: {app: web}}, template: *template}
apps/v1/Deployment:
- spec: *workload
apps/v1/ReplicaSet:
- spec: *workload
apps/v1/StatefulSet:
- spec: {<<: *workload, serviceName: web, volumeClaimTemplates: [{metadata: {name: data}, spec: *claim}]}
events.k8s.io/v1/Event:
- {regarding: *regarding, eventTime: "2001-01-01T00:00:00.000000Z", action: Start, reason: Started, type: Normal,
   reportingController: example.com/a, reportingInstance: a}
autoscaling/v2/HorizontalPodAutoscaler:
- spec: &autoscaler {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 3}
- spec: {<<: *autoscaler, behavior: {}}
autoscaling/v1/HorizontalPodAutoscaler:
- spec: *autoscaler
batch/v1/Job:
- spec: &job {template: {spec: {<<: *pod, restartPolicy: Never}}}
- spec: {<<: *job, suspend: true}
- spec:
    <<: *job
    completionMode: Indexed
    completions: 3
    backoffLimitPerIndex: 1
    successPolicy: {rules: [{succeededIndexes: 0-1}]}
    podFailurePolicy: {rules: [{action: FailJob, onExitCodes: {operator: In, values: [1]}}]}
batch/v1/CronJob:
- spec: {schedule: "* * * * *", jobTemplate: {spec: *job}}
certificates.k8s.io/v1/CertificateSigningRequest:
- spec:
    signerName: example.com/signer
    usages: [client auth]
    request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTE1EOENBUUF3RERFS01BZ0dBMVVFQXd3QllUQXFNQVVHQXl0bGNBTWhBSkZLd2pJVWpwQzNDU3Q5TlZuWQowZHd3MUlaWDR5Mm84TUx5aDdMajBtNTNvQUF3QlFZREsyVndBMEVBN2s2NkpXM1pNQXdxcThJZ3dFWHUvK3laCjZvMGxxUUhHcmZJMXhWb1lSa3FzRk1IejY4V2xiQmttRWh3NG13Z1d2d2VSRkIzcnFBZy80bDNQQ1NYVEJ3PT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
networking.k8s.io/v1/Ingress:
- spec:
    rules: [{host: example.com, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]
networking.k8s.io/v1/IngressClass:
- spec: {controller: example.com/ingress}
networking.k8s.io/v1/IPAddress:
- {metadata: {name: 192.0.2.1}, spec: {parentRef: {group: example.com, resource: gateways, name: web}}}
networking.k8s.io/v1/NetworkPolicy:
- spec: {podSelector: *selector, ingress: [{ports: [{port: 80}], from: [{ipBlock: {cidr: 10.1.0.0/16}}]}]}
networking.k8s.io/v1/ServiceCIDR:
- spec: {cidrs: [10.97.0.0/24]}
policy/v1/PodDisruptionBudget:
- spec: {selector: *selector, minAvailable: 1}
rbac.authorization.k8s.io/v1/ClusterRole:
- &role {rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]}
rbac.authorization.k8s.io/v1/ClusterRoleBinding:
- &binding {roleRef: {kind: ClusterRole, name: a}, subjects: [{kind: User, name: a}, {kind: ServiceAccount, name: a, namespace: b}]}
rbac.authorization.k8s.io/v1/Role:
- *role
rbac.authorization.k8s.io/v1/RoleBinding:
- *binding
storage.k8s.io/v1/CSIDriver:
- spec: {}
storage.k8s.io/v1/CSINode:
- spec: {drivers: [{name: example.com, nodeID: a}]}
storage.k8s.io/v1/CSIStorageCapacity:
- {storageClassName: fast, capacity: 1Gi}
storage.k8s.io/v1/StorageClass:
- {provisioner: example.com/disk}
storage.k8s.io/v1/VolumeAttachment:
- spec: {attacher: example.com, nodeName: a, source: {persistentVolumeName: a}}
- spec: {attacher: example.com, nodeName: a, source: {inlineVolumeSpec: {accessModes: [ReadWriteOnce], csi: {driver: a, volumeHandle: a}}}}
storage.k8s.io/v1/VolumeAttributesClass:
- {driverName: example.com, parameters: {a: b}}
admissionregistration.k8s.io/v1/MutatingWebhookConfiguration:
- &webhooks
  webhooks:
  - name: a.example.com
    clientConfig: {service: {namespace: a, name: b}}
    sideEffects: None
    admissionReviewVersions: [v1]
    rules: &rules [{apiGroups: [unused.example.com], apiVersions: [v9], resources: [unused], operations: [CREATE]}]
admissionregistration.k8s.io/v1/ValidatingWebhookConfiguration:
- *webhooks
admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy:
- spec: {matchConstraints: {resourceRules: *rules}, validations: [{expression: "true"}]}
admissionregistration.k8s.io/v1/ValidatingAdmissionPolicyBinding:
- spec: {policyName: unused, validationActions: [Deny]}
apiextensions.k8s.io/v1/CustomResourceDefinition:
- metadata: {name: widgets.$name.example.com}
  spec:
    group: $name.example.com
    scope: Namespaced
    names: {plural: widgets, kind: Widget}
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: string}}}}}]
scheduling.k8s.io/v1/PriorityClass:
- {value: 10}
coordination.k8s.io/v1/Lease:
- spec: {holderIdentity: a}
node.k8s.io/v1/RuntimeClass:
- {handler: runc}
discovery.k8s.io/v1/EndpointSlice:
- {addressType: IPv4, endpoints: [{addresses: [10.1.0.1]}], ports: *ports}
- {addressType: IPv6, endpoints: [{addresses: ["2001:db8::1"]}]}
- {addressType: FQDN, endpoints: [{addresses: [example.com]}]}
flowcontrol.apiserver.k8s.io/v1/FlowSchema:
- spec:
    priorityLevelConfiguration: {name: global-default}
    rules:
    - subjects: [{kind: User, user: {name: a}}]
      resourceRules: [{verbs: [get], apiGroups: [""], resources: [pods], namespaces: [a]}]
      nonResourceRules: [{verbs: [get], nonResourceURLs: [/a]}]
flowcontrol.apiserver.k8s.io/v1/PriorityLevelConfiguration:
- spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}
resource.k8s.io/v1/DeviceClass:
- spec: {selectors: [{cel: {expression: "true"}}]}
resource.k8s.io/v1/ResourceClaim:
- spec: &devices {devices: {requests: [{name: a, exactly: {deviceClassName: gpu}}]}}
resource.k8s.io/v1/ResourceClaimTemplate:
- spec: {spec: *devices}
resource.k8s.io/v1/ResourceSlice:
- spec: {driver: example.com, nodeName: a, pool: {name: a, resourceSliceCount: 1}, devices: [{name: a, allowMultipleAllocations: true}]}
