// HTTP client for the API server that serves this page.

const TOKEN_KEY = "kube32-sim-token";
export const BASE = new URL("..", document.baseURI);

export class ApiError extends Error {
  constructor(code, message, reason) {
    super(message);
    this.code = code;
    this.reason = reason;
  }
}

export function isDenied(error) {
  return error instanceof ApiError && [401, 403].includes(error.code);
}

/** Requests throw ApiError for error responses, and TypeError for network failures. */
export class Api {
  constructor() {
    this.token = sessionStorage.getItem(TOKEN_KEY) ?? "";
    this.groups = null; // the server's API groups, once they are known
  }

  setToken(token) {
    this.token = token;
    if (token) sessionStorage.setItem(TOKEN_KEY, token);
    else sessionStorage.removeItem(TOKEN_KEY);
  }

  async open(method, path, { query = {}, body, type = "application/json", accept = "application/json", signal } = {}) {
    const url = new URL(path, BASE);
    url.search = new URLSearchParams({ ...query, pretty: "0" }); // browsers get indented JSON by default
    const headers = { Accept: accept, "Sim-Kube32-Client": "ui" }; // exempt from --strict
    if (this.token) headers.Authorization = `Bearer ${this.token}`;
    if (body !== undefined) headers["Content-Type"] = type;
    const response = await fetch(url, { method, headers, body, signal, cache: "no-store", credentials: "omit" });
    if (!response.ok) throw await readError(response);
    return response;
  }

  async request(method, path, options) {
    return (await this.open(method, path, options)).json();
  }

  async servesGroup(name) {
    const groups = (this.groups ??= (await this.request("GET", "apis")).groups);
    return groups.some((group) => group.name === name);
  }

  send(method, path, object, type) {
    return this.request(method, path, { body: JSON.stringify(object), type });
  }
}

async function readError(response) {
  let status = {};
  try {
    status = await response.json();
  } catch {
    // The body is not JSON, so the response probably came from a proxy.
  }
  return new ApiError(response.status, status.message || `The server returned HTTP ${response.status}`, status.reason ?? "");
}
