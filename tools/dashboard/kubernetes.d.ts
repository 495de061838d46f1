// The fields of the API's objects that the dashboard reads. `summary` is added by kube32_sim/features/dashboard.py.

declare namespace Kube {
  type Strings = Record<string, string>;

  interface Reference {
    apiVersion?: string;
    kind: string;
    namespace?: string;
    name: string;
    uid?: string;
  }

  interface OwnerReference extends Reference {
    uid: string;
    controller?: boolean;
  }

  interface Metadata {
    name: string;
    namespace?: string;
    uid: string;
    resourceVersion: string;
    creationTimestamp: string;
    deletionTimestamp?: string;
    labels?: Strings;
    annotations?: Strings;
    ownerReferences?: OwnerReference[];
  }

  interface Item {
    metadata: Metadata;
  }

  interface List<T> {
    items: T[];
    metadata?: { continue?: string; resourceVersion?: string };
  }

  interface Status {
    code?: number;
    message?: string;
    details?: { causes?: { message: string }[] };
  }

  type WatchEvent<T> = { type: "ADDED" | "MODIFIED" | "DELETED" | "BOOKMARK"; object: T } | { type: "ERROR"; object: Status };

  interface Rule {
    verbs: string[];
    apiGroups?: string[];
    resources?: string[];
    resourceNames?: string[];
  }

  interface Condition {
    type: string;
    status: string;
    reason?: string;
    message?: string;
  }

  interface Node extends Item {
    kind: "Node";
    spec?: { unschedulable?: boolean; taints?: { key: string; value?: string; effect: string }[] };
    status?: { conditions?: Condition[]; addresses?: { address: string }[]; nodeInfo?: { kubeletVersion?: string } };
    summary: Sim.NodeSummary;
  }

  interface Container {
    name: string;
    image?: string;
    resources?: { requests?: Strings; limits?: Strings };
  }

  interface ContainerState {
    running?: { startedAt?: string };
    waiting?: { reason?: string; message?: string };
    terminated?: { exitCode: number; reason?: string; message?: string };
  }

  interface ContainerStatus {
    name: string;
    ready?: boolean;
    restartCount?: number;
    state?: ContainerState;
    lastState?: ContainerState;
  }

  interface PodSpec {
    nodeName?: string;
    schedulerName?: string;
    schedulingGates?: { name: string }[];
    containers?: Container[];
    initContainers?: Container[];
    ephemeralContainers?: Container[];
    volumes?: { persistentVolumeClaim?: { claimName: string } }[];
  }

  interface Claim extends Item {
    spec?: { resources?: { requests?: Strings } };
    status?: { phase?: string };
  }

  interface PodStatus {
    phase?: string;
    message?: string;
    podIP?: string;
    qosClass?: string;
    conditions?: Condition[];
    containerStatuses?: ContainerStatus[];
    initContainerStatuses?: ContainerStatus[];
    ephemeralContainerStatuses?: ContainerStatus[];
  }

  interface Pod extends Item {
    kind: "Pod";
    spec?: PodSpec;
    status?: PodStatus;
    summary: Sim.PodSummary;
  }

  interface Event extends Item {
    involvedObject?: Partial<Reference>;
    type?: string;
    reason?: string;
    message?: string;
    count?: number;
    series?: { count?: number; lastObservedTime?: string };
    eventTime?: string;
    firstTimestamp?: string;
    lastTimestamp?: string;
  }

  interface ServicePort {
    port: number;
    protocol?: string;
    targetPort?: number | string;
    nodePort?: number;
  }

  interface Service extends Item {
    kind: "Service";
    spec?: { type?: string; clusterIP?: string; selector?: Strings; ports?: ServicePort[] };
    status?: { conditions?: Condition[] };
    /** A list has only the verdict. */
    summary: { verdict: Sim.Verdict; columns?: Strings; endpoints?: Sim.Endpoint[] };
  }

  interface WorkloadSpec {
    schedule?: string;
    strategy?: { type?: string };
    updateStrategy?: { type?: string };
    template?: { spec?: PodSpec };
    jobTemplate?: { spec?: WorkloadSpec };
  }

  interface Workload extends Item {
    kind: "Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet" | "DaemonSet" | "Job" | "CronJob";
    spec?: WorkloadSpec;
    status?: { conditions?: Condition[]; lastScheduleTime?: string };
    /** A list has only the verdict. `childUids` are those of the ReplicaSets or Jobs that the workload owns. */
    summary: { verdict: Sim.Verdict; childUids?: string[] };
  }

  interface Device extends Item {
    kind: "Device";
    spec?: { driver?: string; activation?: string };
    status?: { conditions?: Condition[]; phase?: string; message?: string; chip?: string; nodeName?: string; lastUsedAt?: string };
  }

  interface FirmwareRollout extends Item {
    kind: "FirmwareRollout";
    spec?: { sha256?: string; nodeSelector?: Record<string, string> };
    status?: {
      conditions?: Condition[];
      phase?: string;
      message?: string;
      version?: string;
      node?: string;
      updatedNodes?: number;
      totalNodes?: number;
    };
  }

  /** An object that has a detail view. */
  type Viewable = Node | Pod | Service | Workload | Device | FirmwareRollout;
}
