// The forms for a token, and for the namespace of a user who may not list the whole cluster.

import { $, setText } from "./dom.js";

/** `watches` are those of nodes, pods and Events. Calls onToken() when the user has signed in or out. */
export class Access {
  constructor(api, page, watches, onToken) {
    this.api = api;
    this.watches = watches;
    const signIn = (token) => {
      api.setToken(token);
      onToken();
    };
    $("token-form").addEventListener("submit", (event) => {
      event.preventDefault();
      signIn($("token").value.trim());
      $("token").value = "";
    });
    $("forget").addEventListener("click", () => signIn(""));
    $("namespace-form").addEventListener("submit", (event) => {
      event.preventDefault();
      page.update({ namespace: $("namespace").value.trim() });
    });
  }

  /** Return the watches without which the page is incomplete. Whoever has chosen a namespace can do without nodes. */
  listRequired() {
    return this.watches.filter((watch) => watch.resource.namespaced || !this.api.namespace);
  }

  draw() {
    const { token, namespace } = this.api;
    const denied = this.listRequired().filter((watch) => watch.status === "denied");
    const isRejected = denied.some((watch) => watch.error.code === 401);
    const needsNamespace = !isRejected && denied.some((watch) => watch.resource.namespaced);
    const isAccepted = !isRejected && this.watches.some((watch) => ["live", "denied"].includes(watch.status));
    const lines = new Set(denied.map((watch) => watch.error.message));
    if (needsNamespace) lines.add(`Choose a namespace that you may read, or sign in with ${token ? "another" : "a"} token.`);
    if (token && !denied.length) lines.add(isAccepted ? "Signed in with a token until this tab is closed." : "Checking the token…");
    $("access").hidden = !denied.length && !token && !namespace;
    setText($("access-status"), [...lines].join("\n"));
    $("access-status").classList.toggle("error", isRejected);
    $("token-form").hidden = $("token-hint").hidden = !denied.length;
    $("namespace-form").hidden = !needsNamespace && !namespace;
    $("forget").hidden = !token;
  }
}
