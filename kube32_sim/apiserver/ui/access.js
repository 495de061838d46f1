// The form for a token. It asks for one if the user may read nothing. Otherwise, each panel says what it lacks.

/** @import { Api } from "./api.js" */
/** @import { Poller } from "./poller.js" */
import { hasCode } from "./api.js";
import { $, setText } from "./dom.js";
import { startAfresh } from "./location.js";

export class Access {
  /**
   * @param {Api} api
   * @param {Poller[]} watches Those of nodes, pods and Events.
   * @param {{isReadable: boolean}[]} lists The other panels.
   */
  constructor(api, watches, lists) {
    this.api = api;
    this.watches = watches;
    this.lists = lists;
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

  get denied() {
    return this.watches.filter((watch) => watch.status === "denied");
  }

  get isRejected() {
    return this.denied.some((watch) => hasCode(watch.error, 401));
  }

  get isLockedOut() {
    return this.isRejected || (this.denied.length === this.watches.length && !this.lists.some((list) => list.isReadable));
  }

  draw() {
    const { token } = this.api;
    const needsToken = this.isLockedOut || (!token && this.denied.length > 0);
    $("access").hidden = !needsToken && !token;
    setText($("access-status"), this.describe());
    $("access-status").classList.toggle("error", this.isRejected);
    $("token-form").hidden = $("token-hint").hidden = !needsToken;
    $("forget").hidden = !token;
  }

  describe() {
    const { token, answers } = this.api;
    const refusals = [...new Set(this.denied.map((watch) => watch.error?.message))].join("\n");
    if (this.isRejected) return refusals;
    if (this.isLockedOut && !token) return "This server needs a token. Sign in, or choose a namespace that you may read without one.";
    if (this.isLockedOut) return `${refusals}\nChoose a namespace that you may read below, or sign in with another token.`;
    if (!token) return "Sign in to see more.";
    if (!answers) return "The server does not answer.";
    const isAccepted = this.watches.some((watch) => ["live", "denied"].includes(watch.status));
    return isAccepted ? "Signed in with a token until this tab is closed." : "Checking the token…";
  }
}
