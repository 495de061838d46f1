// The buttons that inject and clear a node's fault, on its card and in its detail view.

/** @import { Api } from "./api.js" */
/** @import { Attributes } from "./dom.js" */
/** @import { NodeRecord } from "./objects.js" */
import { showError } from "./alerts.js";
import { explainError } from "./api.js";
import { h, restoreFocus, setText } from "./dom.js";
import { KINDS, objectPath } from "./kinds.js";
import { FAULT } from "./objects.js";
import { may } from "./permissions.js";

const FAULT_ACTIONS = [
  { fault: "stopped", text: "Power off", title: "Stop the node and its pods" },
  { fault: "partitioned", text: "Disconnect", title: "Disconnect the node from the network; its pods keep running" },
  { fault: "flapping", text: "Flap", title: "Disconnect and reconnect the node again and again, like unreliable Wi-Fi" },
  {
    fault: "bad-firmware", text: "Bad firmware", verb: "give bad firmware to", needsBoard: true,
    title: "Make the board roll back each firmware update, ten seconds after it boots the new image",
  },
  { fault: null, text: "Restore", title: "Clear the injected fault" },
];

export class FaultButtons {
  /**
   * @param {Api} api
   * @param {string} name
   * @param {Attributes} attributes
   */
  constructor(api, name, attributes = {}) {
    this.buttons = FAULT_ACTIONS.map(({ fault, text, verb = text.toLowerCase(), title }) => {
      const onclick = () => setFault(api, name, fault, verb);
      return h("button", { type: "button", title, "aria-label": `${text} ${name}`, onclick, ...attributes }, text);
    });
    this.element = h("div", { class: "actions" }, ...this.buttons);
    this.note = h("p", { class: "hint fault-note" }); // The caller puts it where it moves no button.
  }

  /** @param {NodeRecord} node */
  draw(node) {
    this.element.hidden = !may("patch", KINDS.Node, node);
    for (const [index, { fault, needsBoard = false }] of FAULT_ACTIONS.entries()) {
      const button = this.buttons[index];
      const isCurrent = (fault ?? "") === node.fault;
      // A disabled button would drop the focus. Another button must not get it, because the key may still be down.
      if (isCurrent && button === document.activeElement) restoreFocus(button.closest("li")?.querySelector("a"));
      button.disabled = isCurrent;
      button.hidden = needsBoard && !(node.reportsFree && node.simulated);
    }
    this.note.hidden = this.element.hidden || !node.fault;
    setText(this.note, node.fault && `A node has one fault at a time, so another one replaces "${node.fault}".`);
  }
}

/**
 * @param {Api} api
 * @param {string} name
 * @param {string | null} fault
 * @param {string} verb
 */
async function setFault(api, name, fault, verb) {
  const patch = { metadata: { annotations: { [FAULT]: fault } } };
  try {
    await api.change("PATCH", objectPath({ kind: "Node", name }), patch, { type: "application/merge-patch+json" });
  } catch (error) {
    showError(`Could not ${verb} ${name}: ${explainError(error)}`);
  }
}
