// HTTP client for the API server that serves this page.

const TOKEN_KEY = "kube32-sim-token";
const PROBE_TIMEOUT_MS = 3000;
const BASE = new URL("..", document.baseURI);
const NO_ANSWER = `The server at ${BASE.host} does not answer. Check that kube32-sim serve is running, and that you can reach it.`;
const REJECTED = "The server rejected the token. Sign in with the one that is in your kubeconfig now.";
const ANONYMOUS = "The server requires a token. Sign in at the top of the page.";

/** An error whose message is meant for the user. Its `code` is the HTTP status, or 0 if the server did not answer. */
export class ApiError extends Error {
  constructor(code, message, causes = []) {
    super(message);
    this.code = code;
    this.causes = causes;
  }

  /** Explain why the user's action failed, and what to do about it. */
  explain() {
    if (this.code === 403) return `${this.message}. Sign in as a user who may, or ask your administrator for permission.`;
    // The causes speak of the user's input, whereas the message speaks of the page's request.
    return (this.code === 422 && this.causes.map((cause) => cause.message).join("\n")) || this.message;
  }
}

export function createApiError(code, { message, details }) {
  return new ApiError(code, message || `The server returned HTTP ${code}.`, details?.causes);
}

export function isDenied(error) {
  return error instanceof ApiError && [401, 403].includes(error.code);
}

/** Return whether an error is the server's answer about the request, and not a sign that the server has trouble. */
export function isRefusal(error) {
  return error instanceof ApiError && error.code >= 400 && error.code < 500 && error.code !== 429;
}

/** Requests throw ApiError. One that was aborted never returns a result. */
export class Api {
  /** Lists are limited to `namespace`. Calls onNewCluster() if another cluster has taken the place of the first one. */
  constructor(namespace, onNewCluster) {
    Object.assign(this, { namespace, onNewCluster });
    this.token = sessionStorage.getItem(TOKEN_KEY) ?? "";
    this.clusterId = null;
    this.groups = null; // the server's API groups, once they are known
    this.answers = true; // the outcome of the last probe
    this.pendingProbe = null;
  }

  setToken(token) {
    sessionStorage.setItem(TOKEN_KEY, token);
  }

  collectionPath({ api, plural, namespaced }, namespace = this.namespace) {
    return namespaced && namespace ? `${api}/namespaces/${encodeURIComponent(namespace)}/${plural}` : `${api}/${plural}`;
  }

  async open(method, path, { query = {}, body, type = "application/json", accept = "application/json", signal } = {}) {
    const url = new URL(path, BASE);
    url.search = new URLSearchParams({ ...query, pretty: "0" }); // browsers get indented JSON by default
    const headers = { Accept: accept, "Sim-Kube32-Client": "ui" }; // exempt from --strict
    if (/[^ -~]/.test(this.token)) throw new ApiError(401, REJECTED); // `fetch` would fail as if the server were down.
    if (this.token) headers.Authorization = `Bearer ${this.token}`;
    if (body !== undefined) headers["Content-Type"] = type;
    const response = await receive(fetch(url, { method, headers, body, signal, cache: "no-store", credentials: "omit" }), signal);
    if (response.ok) return response;
    if (response.status === 401) throw new ApiError(401, this.token ? REJECTED : ANONYMOUS);
    const status = await response.json().catch(() => ({})); // A proxy's error page is not JSON.
    throw createApiError(response.status, status);
  }

  async request(method, path, options = {}) {
    return receive((await this.open(method, path, options)).json(), options.signal);
  }

  async getText(path, options) {
    return receive((await this.open("GET", path, options)).text(), options.signal);
  }

  /** Return an object or a list, or null if it does not exist. */
  async find(path, options) {
    try {
      return await this.request("GET", path, options);
    } catch (error) {
      if (error.code === 404) return null;
      throw error;
    }
  }

  /** Yield the nonempty lines of a response, regardless of chunk boundaries. */
  async *readLines(response, signal) {
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (;;) {
      const { value, done } = await receive(reader.read(), signal);
      if (done) return;
      const parts = (rest + value).split("\n");
      rest = parts.pop();
      yield* parts.filter(Boolean);
    }
  }

  async servesGroup(name, signal) {
    this.groups ??= (await this.find("apis", { signal }))?.groups ?? [];
    return this.groups.some((group) => group.name === name);
  }

  /** Throw unless the server answers promptly. Any HTTP status will do. */
  async probe() {
    this.pendingProbe ??= this.checkClusterId().then(() => true, () => false);
    this.answers = await this.pendingProbe;
    this.pendingProbe = null;
    if (!this.answers) throw new ApiError(0, NO_ANSWER);
  }

  async checkClusterId() {
    const options = { cache: "no-store", credentials: "omit", priority: "high", signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) };
    const response = await fetch(new URL("ui/cluster-id", BASE), options);
    const id = await response.text();
    if (!response.ok || id === (this.clusterId ??= id)) return;
    this.onNewCluster();
    await new Promise(() => {}); // Nothing that waits for the probe was meant for this cluster.
  }

  /**
   * Change the cluster, but only if the server has just answered. A request cannot be taken back, so one that waited
   * for a suspended server, or for a free connection, would take effect long after the user's click.
   */
  async change(method, path, object, options) {
    if (this.answers) await this.probe().catch(() => {});
    if (!this.answers) throw new ApiError(0, `Nothing was changed. ${NO_ANSWER}`);
    return this.request(method, path, { body: JSON.stringify(object), ...options });
  }
}

/** Await part of a response. Browsers report a failure only in words such as "Failed to fetch". */
async function receive(promise, signal) {
  try {
    const result = await promise;
    signal?.throwIfAborted();
    return result;
  } catch {
    throw new ApiError(0, NO_ANSWER);
  }
}
