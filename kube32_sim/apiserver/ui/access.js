// The form for a token, and what the user lacks permission for.

import { $, setText } from "./dom.js";
import { startAfresh } from "./location.js";

/** `watches` are those of nodes, pods and Events. */
export class Access {
  constructor(api, watches) {
    this.api = api;
    this.watches = watches;
    $("token-form").addEventListener("submit", (event) => {
      event.preventDefault();
      api.setToken($("token").value.trim());
      startAfresh();
    });
    $("forget").addEventListener("click", () => {
      sessionStorage.clear();
      history.replaceState(null, "", location.pathname); // The query names objects.
      startAfresh();
    });
  }

  /** Return the watches without which the page is incomplete. Whoever has chosen a namespace can do without nodes. */
  listRequired() {
    return this.watches.filter((watch) => watch.resource.namespaced || !this.api.namespace);
  }

  draw() {
    const { token } = this.api;
    const denied = this.listRequired().filter((watch) => watch.status === "denied");
    const isRejected = denied.some((watch) => watch.error.code === 401);
    const needsNamespace = !isRejected && denied.some((watch) => watch.resource.namespaced);
    const isAccepted = !isRejected && this.watches.some((watch) => ["live", "denied"].includes(watch.status));
    const lines = new Set(denied.map((watch) => watch.error.message));
    if (needsNamespace) lines.add(`Choose a namespace that you may read below, or sign in with ${token ? "another" : "a"} token.`);
    if (token && !denied.length) lines.add(isAccepted ? "Signed in with a token until this tab is closed." : "Checking the token…");
    $("access").hidden = !denied.length && !token;
    setText($("access-status"), [...lines].join("\n"));
    $("access-status").classList.toggle("error", isRejected);
    $("token-form").hidden = $("token-hint").hidden = !denied.length;
    $("forget").hidden = !token;
  }
}
