# Values for generated objects. In `strings`, `unusual strings` and `keys`, the first pattern that matches the end
# of `Definition.field` applies. Enumerations come from the server's OpenAPI document.
weights: {PodTemplateSpec: 0.2, ObjectMeta: 0.25, LabelSelector: 0.3, EphemeralContainer: 0.1, ObjectReference: 0.4}
plausible:
  string: [a, b, web]
  integer: [1, 2, 3, 10, 80, 3600]
  number: [1, 2.5]
  boolean: [true, false]
  byte: [YQ==, e30=]
  Quantity: ["1", "2", 500m, 2Mi, 2Gi]
  IntOrString: [1, 80, 50%, http]
  Time: ["2001-01-01T00:00:00Z", "2001-01-01T01:02:03Z"]
  MicroTime: ["2001-01-01T00:00:00.000000Z", "2001-01-01T01:02:03.000004Z"]
  RawExtension: [{a: b}, {c: 1}]
  JSON: [a, 1, {a: b}]
  JSONSchemaPropsOrArray: [{type: string}, [{type: string}]]
  JSONSchemaPropsOrBool: [true, false, {type: string}]
  JSONSchemaPropsOrStringArray: [[a], {type: string}]
unusual:
  string: [Bad_Name, not valid!, -a, a.b, a/b, a/b/c, "..", ../a, /a, "*", " a", "1", é, "a%<b", kubernetes.io/a]
  integer: [0, 0, 0, -1, -1, 101, 65536, 2147483647]
  byte: [""]
  Quantity: ["0", "-1", "0.0001", "1.5", "1e3", 1024Mi, 3]
  IntOrString: [0, -1, 65536, "", 0%, 101%, "80", Bad_Name]
  RawExtension: [{}, a, [1]]
strings:
  (IP|IPs|\.ip|nameservers|addresses|address): [10.1.0.1, 10.1.0.2, "2001:db8::1"]
  (CIDRs?|cidrs?|except|SourceRanges|ips): [10.1.0.0/16, 10.1.1.0/24, "2001:db8::/64"]
  Condition(Pattern)?\.status: ["True", "True", "False", Unknown]
  JobCondition.type: [Complete, Failed, FailureTarget, SuccessCriteriaMet, Suspended]
  RequestCondition.type: [Approved, Denied, Failed, Other]
  Condition.type|conditionType: [Ready, Initialized, PodScheduled, example.com/a]
  NodeAddress.type: [InternalIP, ExternalIP, Hostname]
  Event.type: [Normal, Warning]
  LimitRangeItem.type: [Pod, Container, PersistentVolumeClaim, example.com/a]
  Secret.type: [Opaque, kubernetes.io/tls, kubernetes.io/basic-auth, kubernetes.io/ssh-auth, kubernetes.io/dockercfg,
                kubernetes.io/dockerconfigjson, kubernetes.io/service-account-token]
  Metric(Spec|Status).type: [Resource, ContainerResource, Pods, Object, External]
  MetricTarget.type: [Utilization, Value, AverageValue]
  HPAScalingPolicy.type: [Pods, Percent]
  selectPolicy: [Max, Min, Disabled]
  LimitResponse.type: [Queue, Reject]
  ConfigurationSpec.type: [Limited, Exempt]
  Method.type: [ByUser, ByNamespace]
  (Props|ColumnDefinition).type: [string, object, array, integer]
  Subject.kind: [User, Group, ServiceAccount]
  RoleRef.kind: [Role, ClusterRole]
  kind: [Pod, Node, PersistentVolumeClaim, VolumeSnapshot]
  apiVersion: [v1, apps/v1]
  apiGroups?: ["", example.com, rbac.authorization.k8s.io]
  Versions: [v1, v1beta1]
  operator: [In, NotIn, Exists, DoesNotExist]
  ResizePolicy.restartPolicy: [NotRequired, RestartContainer]
  restartPolicy: [Always, Always, Never, OnFailure]
  RestartRule.action: [Restart]
  resourceName: [cpu, memory]
  ResourceFieldSelector.resource: [limits.cpu, requests.memory, limits.hugepages-2Mi]
  fieldPath: [metadata.name, metadata.labels, "metadata.labels['a']", status.podIP, spec.nodeName]
  NodeSelectorRequirement.key: [a, metadata.name, beta.kubernetes.io/os]
  topologyKey|LabelKeys|Requirement.key: [a, app, failure-domain.beta.kubernetes.io/zone]
  PodOS.name: [linux, windows]
  Sysctl.name: [kernel.shm_rmid_forced, net.core.somaxconn]
  image|reference: [web, "web:2", "web:latest"]
  jsonPath|(Replicas|Selector)Path: [.a, .spec.a, .status.a]
  (Path|path|URLs): [/a, /b, a]
  url: ["https://example.com/a"]
  (Expression|expression|rule): ["true", "'a'", "1 == 1"]
  finalizers: [example.com/a, orphan, foregroundDeletion, kubernetes]
  (signerName|managedBy|Class|ontroller|Attribute|ResourceName|error): [example.com/a, example.com/b]
  schedule: ["@daily", "0 1 * * MON", "TZ=UTC * * * * *"]
  timeZone: [UTC, Europe/Berlin, Local]
  Indexes: ["0", 0-1, "0,2", 2-1]
  when(Deleted|Scaled): [Retain, Delete]
  scope: [Cluster, Namespace, Namespaced, "*"]
  strategy: [OldestEmulationVersion, example.com/a, None, Webhook]
  trafficDistribution: [PreferClose, PreferSameZone, PreferSameNode]
  recursiveReadOnly: [Disabled, IfPossible, Enabled]
  seLinuxChangePolicy: [Recursive, MountOption]
  fsGroupPolicy: [File, None]
  LifecycleModes: [Persistent, Ephemeral]
  NotFoundAction: [Allow, Deny]
  ipMode: [VIP, Proxy]
  medium: [Memory, HugePages]
  iqn|initiatorName: ["iqn.2001-04.com.example:a", eui.a]
  registry: ["a:1"]
  DeviceAttribute.version: [1.0.0]
  (Waiting|Terminated|PodStatus).reason: [Completed, PodInitializing, NodeLost, Error]
  shareID: [00000000-0000-4000-8000-000000000000]
  health: [Healthy, Unknown]
  annotations: ["true", "1", runtime/default, "[]"]
  (host|hosts|externalName|driver|Webhook.name): [a.example.com, b.example.com]
unusual strings:
  (IP|IPs|\.ip|nameservers|addresses): [127.0.0.1, 0.0.0.0, 169.254.0.1, 010.1.0.1, "2001:DB8::1", "::ffff:10.1.0.1", None]
  (CIDRs?|cidrs?|except|SourceRanges|ips): [10.1.0.1/16, 010.1.0.0/16, 10.1.0.0/33, "2001:DB8::/64", 10.1.0.1]
  (host|hosts|hostname|externalName): ["*.example.com", 10.1.0.1, example.com.]
  url: ["http://example.com", "https://a:b@example.com?c#d"]
  (Path|path): [/a/../b, //a, /a/, "a:b"]
keys:
  limits|requests|overhead|podFixed|allocatable|(Spec|Status).capacity|Resources|Statuses|LimitRangeItem.*:
    [cpu, cpu, memory, memory, storage, storage, ephemeral-storage, hugepages-2Mi, example.com/a]
  hard|used: [pods, cpu, requests.cpu, limits.memory, services, count/pods, requests.example.com/a]
  Secret\..*: [a, tls.crt, username, ssh-privatekey, .dockercfg, .dockerconfigjson]
  annotations:
  - a
  - controller.kubernetes.io/pod-deletion-cost
  - container.apparmor.security.beta.kubernetes.io/web
  - seccomp.security.alpha.kubernetes.io/pod
  - kubernetes.io/config.mirror
  - kubernetes.io/ingress.class
  - scheduler.alpha.kubernetes.io/critical-pod
  - kubernetes.io/enforce-mountable-secrets
  - service.kubernetes.io/topology-aware-hints
  - service.beta.kubernetes.io/load-balancer-source-ranges
  - volume.beta.kubernetes.io/storage-class
  abels|Selector: [a, app, node-role.kubernetes.io/master, beta.kubernetes.io/arch]
  .*: [a, b, example.com/a]
# Valid values of the structures whose required fields are not enough, or would rarely fit together.
structures:
  Container: [{name: a, image: a}, {name: b, image: "b:1"}]
  Volume: [{name: a}, {name: b}]
  ObjectReference: [{name: a}]
  Probe: [{httpGet: {port: 80}}, {exec: {command: [a]}}, {}]
  LabelSelectorRequirement: &requirement [{key: app, operator: In, values: [web]}, {key: a, operator: DoesNotExist}]
  NodeSelectorRequirement: *requirement
  IngressBackend: [{service: {name: a, port: {name: http}}}, {resource: {kind: Bucket, name: a}}]
  MetricSpec:
  - {type: Resource, resource: {name: memory, target: &average {type: AverageValue, averageValue: 1Gi}}}
  - {type: ContainerResource, containerResource: {name: cpu, container: a, target: *average}}
  - {type: Pods, pods: {metric: {name: a}, target: *average}}
  - {type: External, external: {metric: {name: a}, target: &value {type: Value, value: "1"}}}
  - {type: Object, object: {describedObject: {kind: Pod, name: a}, metric: {name: a}, target: *value}}
