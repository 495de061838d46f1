// The elements of index.html whose scripts need more than an HTMLElement, by ID.

interface ElementsById {
  "advance-by": HTMLInputElement;
  color: HTMLSelectElement;
  filter: HTMLInputElement;
  "log-previous": HTMLInputElement;
  "log-source": HTMLSelectElement;
  manifest: HTMLTextAreaElement;
  namespace: HTMLInputElement;
  now: HTMLTimeElement;
  only: HTMLSelectElement;
  profile: HTMLSelectElement;
  token: HTMLInputElement;
  view: HTMLSelectElement;
}
