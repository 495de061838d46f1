// Call functions in the dashboard's modules. Reads one JSON request per line and prints one JSON result.
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";

const load = (module) => import(pathToFileURL(`${process.argv[2]}/${module}`).href);

/** Apply a list of [method, type, object] events and return each node's free resources. */
async function replayEvents(events) {
  const state = new (await load("state.js")).State(() => {});
  state.listPods([]);
  for (const [method, type, object] of events) state[method](type, object);
  return Object.fromEntries([...state.nodes].map(([name, node]) => [name, node.free]));
}

/** Return the indexes of the subjects that match a filter. */
async function filterSubjects(subjects, text) {
  return (await load("filter.js")).applyFilter([...subjects.keys()], text, (index) => subjects[index]);
}

for await (const line of createInterface({ input: process.stdin })) {
  const { module, call, args } = JSON.parse(line);
  const result = module ? (await load(module))[call](...args) : await { replayEvents, filterSubjects }[call](...args);
  console.log(JSON.stringify(result ?? null));
}
