// The summaries of kube32_sim/features/dashboard.py, and the fields of the group sim.kube32.io that the dashboard reads.

declare namespace Sim {
  /** Amounts by resource name. CPU is in millicores. */
  type Amounts = Record<string, number>;

  interface Firmware {
    version: string;
    image: string;
    state: "" | "updating" | "rolled-back" | "failed";
    step: string | null;
    message: string | null;
  }

  interface NodeSummary {
    columns: { Status: string; Roles: string };
    isUnreachable: boolean;
    isBoard: boolean;
    isSimulated: boolean;
    capacity: Amounts;
    reported: Amounts;
    constant: string[];
    firmware: Firmware | null;
  }

  interface PodSummary {
    columns: { Status: string; Ready: string };
    requests: Amounts;
    boardRequests: Amounts;
    isUnsettled: boolean;
    isFailing: boolean;
    logContainer: string;
  }

  type Tone = "bad" | "waiting" | "good" | "done";

  interface Verdict {
    tone: Tone;
    text: string;
    done: number;
    total: number;
    headline: string;
    superseded: string[];
  }

  interface Endpoint {
    address: string;
    pod: string | null;
    node: string | null;
    ready: boolean;
    ports: number;
  }

  interface ClockStatus {
    mode?: "Real" | "Ticking" | "Virtual";
    now?: string;
    speed?: string;
    message?: string;
  }

  interface Clock extends Kube.Item {
    status: ClockStatus;
    summary: { changes: number };
  }

  interface Deadline {
    type: "NotReady" | "Taint" | "Eviction" | "Online";
    time: string;
    pods?: number;
  }

  interface Forecast {
    external: boolean;
    late: boolean;
    renewTime?: string;
    deadlines?: Deadline[];
  }

  interface NodeForecast extends Kube.Item {
    status: Forecast;
  }

  interface Cause {
    time?: string;
    reason: string;
    message?: string;
    actor: string;
    about?: Kube.Reference;
    because?: number[];
    source?: "Recorded" | "Event" | "Object";
    count?: number;
    firstTime?: string;
    collapsed?: boolean;
  }

  interface Explanation {
    summary: string;
    problems?: string[];
    upcoming?: string[];
    hints?: string[];
    notes?: string[];
    logs?: { pod: string; container: string; text: string }[];
    causes?: Cause[];
    containers?: { name: string; message: string }[];
    nodes?: { name: string; reason: string }[];
    nodesLeftOut?: number;
    previewCommand?: string;
  }

  interface NodeResult {
    name: string;
    feasible?: boolean;
    reason?: string;
    detail?: string;
    score?: number;
    plugins?: Record<string, number>;
  }

  interface Placement {
    pod: string;
    namespace: string;
    owner?: string;
    node: string | null;
    result: "Starts" | "DoesNotStart" | "NotPlaced" | "NotCreated";
    score: number | null;
    message?: string;
    note?: string;
    victims?: { pod: string }[];
    tieBreak?: string[];
    nodes?: NodeResult[] | null;
    nodesOmitted?: number;
  }

  interface WorkloadOutcome {
    namespace: string;
    name: string;
    message: string;
    deleted: string[];
  }

  interface Preview {
    placements?: Placement[];
    problems?: string[];
    warnings?: string[];
    workloads?: WorkloadOutcome[];
    cronJobs?: string[];
  }
}
