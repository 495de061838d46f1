// HTTP client for the API server that serves this page.

/** @import { Resource } from "./kinds.js" */

/**
 * @typedef {object} RequestOptions
 * @property {Record<string, string | number | boolean>} [query]
 * @property {string} [body]
 * @property {string} [type] The media type of the body.
 * @property {string} [accept]
 * @property {AbortSignal} [signal]
 */

const TOKEN_KEY = "kube32-sim-token";
const PROBE_TIMEOUT_MS = 3000;
const BASE = new URL("..", document.baseURI);
const NO_ANSWER = `The server at ${BASE.host} does not answer. Check that the simulator is running, and that you can reach it.`;
const REJECTED = "The server rejected the token. Sign in with the one that is in your kubeconfig now.";
const WARNING = /299 - "((?:[^"\\]|\\.)*)"/g; // `Headers` joins the warnings of a response with commas.
const ANONYMOUS = "The server requires a token. Sign in at the top of the page.";

/** An error whose message is meant for the user. Its `code` is the HTTP status, or 0 if the server did not answer. */
export class ApiError extends Error {
  /**
   * @param {number} code
   * @param {string} message
   * @param {{message: string}[]} causes
   */
  constructor(code, message, causes = []) {
    super(message);
    this.code = code;
    this.causes = causes;
  }
}

/**
 * Explain why the user's action failed, and what to do about it. Anything but an ApiError is a bug, and is thrown.
 * @param {unknown} error
 */
export function explainError(error) {
  if (!(error instanceof ApiError)) throw error;
  if (error.code === 403) return `${error.message}. Sign in as a user who may, or ask your administrator for permission.`;
  // The causes speak of the user's input, whereas the message speaks of the page's request.
  return (error.code === 422 && error.causes.map((cause) => cause.message).join("\n")) || error.message;
}

/**
 * @param {number} code
 * @param {Kube.Status} status
 */
export function createApiError(code, { message, details }) {
  return new ApiError(code, message || `The server returned HTTP ${code}.`, details?.causes);
}

/**
 * @param {unknown} error
 * @param {number[]} codes
 */
export function hasCode(error, ...codes) {
  return error instanceof ApiError && codes.includes(error.code);
}

/** @param {unknown} error */
export function isDenied(error) {
  return hasCode(error, 401, 403);
}

/**
 * Return whether an error is the server's answer about the request, and not a sign that the server has trouble.
 * @param {unknown} error
 */
export function isRefusal(error) {
  return error instanceof ApiError && error.code >= 400 && error.code < 500 && error.code !== 429;
}

/** Requests throw ApiError. One that was aborted never returns a result. */
export class Api {
  /**
   * @param {string} namespace Lists are limited to it.
   * @param {() => void} onNewCluster Called if another cluster has taken the place of the first one.
   * @param {(warnings: string[]) => void} onChanged Called after each change that the page has made.
   */
  constructor(namespace, onNewCluster, onChanged) {
    this.namespace = namespace;
    this.onNewCluster = onNewCluster;
    this.onChanged = onChanged;
    this.token = sessionStorage.getItem(TOKEN_KEY) ?? "";
    /** @type {string | null} */
    this.clusterId = null;
    /** @type {{name: string}[] | null} The server's API groups, once they are known. */
    this.groups = null;
    this.answers = true; // the outcome of the last probe
    /** @type {Promise<boolean> | null} */
    this.pendingProbe = null;
  }

  /** @param {string} token */
  setToken(token) {
    sessionStorage.setItem(TOKEN_KEY, token);
  }

  /**
   * @param {Resource} resource
   * @param {string} namespace
   */
  collectionPath({ api, plural, namespaced }, namespace = this.namespace) {
    return namespaced && namespace ? `${api}/namespaces/${encodeURIComponent(namespace)}/${plural}` : `${api}/${plural}`;
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {RequestOptions} options
   */
  async open(method, path, { query = {}, body, type = "application/json", accept = "application/json", signal } = {}) {
    const url = new URL(path, BASE);
    for (const [name, value] of Object.entries(query)) url.searchParams.set(name, String(value));
    url.searchParams.set("pretty", "0"); // browsers get indented JSON by default
    /** @type {Record<string, string>} */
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

  /**
   * @template T
   * @param {string} method
   * @param {string} path
   * @param {RequestOptions} options
   * @returns {Promise<T>}
   */
  async request(method, path, options = {}) {
    return receive((await this.open(method, path, options)).json(), options.signal);
  }

  /**
   * @param {string} path
   * @param {RequestOptions} options
   */
  async getText(path, options) {
    return receive((await this.open("GET", path, options)).text(), options.signal);
  }

  /**
   * Return an object or a list, or null if it does not exist.
   * @template T
   * @param {string} path
   * @param {RequestOptions} options
   * @returns {Promise<T | null>}
   */
  async find(path, options) {
    try {
      return await this.request("GET", path, options);
    } catch (error) {
      if (hasCode(error, 404)) return null;
      throw error;
    }
  }

  /**
   * Yield the nonempty lines of a response, regardless of chunk boundaries.
   * @param {Response} response
   * @param {AbortSignal} signal
   */
  async *readLines(response, signal) {
    if (!response.body) return;
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (;;) {
      const { value, done } = await receive(reader.read(), signal);
      if (done) return;
      const parts = (rest + value).split("\n");
      rest = parts.pop() ?? "";
      yield* parts.filter(Boolean);
    }
  }

  /**
   * @param {string} name
   * @param {AbortSignal} signal
   */
  async servesGroup(name, signal) {
    if (!this.groups) {
      /** @type {{groups: {name: string}[]} | null} */
      const discovery = await this.find("apis", { signal });
      this.groups = discovery?.groups ?? [];
    }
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
    /** @type {RequestInit} */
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
   * @template T
   * @param {string} method
   * @param {string} path
   * @param {object} object
   * @param {RequestOptions} options
   * @returns {Promise<T>}
   */
  async change(method, path, object, options) {
    if (this.answers) await this.probe().catch(() => {});
    if (!this.answers) throw new ApiError(0, `Nothing was changed. ${NO_ANSWER}`);
    const response = await this.open(method, path, { body: JSON.stringify(object), ...options });
    const warnings = (response.headers.get("Warning") ?? "").matchAll(WARNING);
    this.onChanged(Array.from(warnings, ([, quoted]) => quoted.replace(/\\(.)/g, "$1")));
    return receive(response.json(), options.signal);
  }
}

/**
 * Await part of a response. Browsers report a failure only in words such as "Failed to fetch".
 * @template T
 * @param {Promise<T>} promise
 * @param {AbortSignal} [signal]
 */
async function receive(promise, signal) {
  try {
    const result = await promise;
    signal?.throwIfAborted();
    return result;
  } catch {
    throw new ApiError(0, NO_ANSWER);
  }
}
