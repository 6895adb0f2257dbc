// The page that pins a charter and verifies files or the whole served log.
import { verifyCertificate } from "./certificate.js";
import { Charter } from "./charter.js";
import { Invalid, Unavailable, demand, step, textOf } from "./crypto.js";
import { DIGEST, PROOF_BYTES_MAX, PROOF_HEADER, matches } from "./formats.js";
import { ServedLog, checkPin, checkSecureContext, memory, pinKey, pinned, verdict } from "./trust.js";
import { Walk } from "./walk.js";

const EXPORT_HEADER = "quorate-log/v1\n";
const CHARTER_BYTES_MAX = 1 << 20;
/** Above the longest line of an export, and above its head. */
const LINE_BYTES_MAX = 100000;

const byId = (id) => document.getElementById(id);
const isOffline = "offline" in document.body.dataset;
const fileText = async (blob) => textOf(await blob.arrayBuffer());

function showResult({ state, text, detail }) {
  const result = byId("result");
  result.dataset.state = state;
  [result.firstElementChild.textContent, result.lastElementChild.textContent] = [text, detail];
  byId("progress").hidden = state !== "checking";
}

let newestRun = 0;

/** Runs a verification, which returns a summary, and shows its result unless a newer one began. */
async function report(verify) {
  const run = ++newestRun;
  showResult({ state: "checking", text: "… checking", detail: "" });
  byId("progress").removeAttribute("value");
  let result;
  try {
    checkSecureContext();
    const detail = await verify((share) => byId("progress").setAttribute("value", share));
    result = { ...verdict(), detail };
  } catch (error) {
    result = verdict(error);
    if (error.index !== undefined) result.text += ` at entry ${error.index}`;
  }
  if (run === newestRun) showResult(result);
}

const summary = ({ tree, decisions, chain }) =>
  `${tree.size} entries, ${decisions} decisions, charter epoch ${chain.newest.epoch} of ${chain.newest.origin}`;

/** Verifies an export in bounded memory. */
async function verifyExport(file, onProgress) {
  const [walk, reader] = [new Walk(), file.slice(EXPORT_HEADER.length).stream().getReader()];
  // A damaged byte becomes U+FFFD, which no valid line has.
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  let [rest, read] = ["", 0];
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    rest += decoder.decode(chunk.value, { stream: true });
    let start = 0;
    for (let end = rest.indexOf("\n"); end >= 0 && rest.startsWith("leaf ", start); end = rest.indexOf("\n", start)) {
      await walk.push(rest.slice(start, end));
      start = end + 1;
    }
    rest = rest.slice(start);
    await step("parse", () => demand(rest.length <= LINE_BYTES_MAX, `the line after ${walk.tree.size} entries is malformed`));
    read += chunk.value.length;
    onProgress(read / file.size);
  }
  const head = await walk.finish(rest + decoder.decode());
  // A served head may have lines for other tools, but an export may not.
  const known = new Set([...walk.chain.newest.coordinators, ...walk.chain.newest.logKeys].map((key) => key.keyId));
  await step("cosignatures", () => demand(head.lines.every((line) => known.has(line.keyId)), "an unknown key signed the head"));
  await checkPin(walk.chain);
  return summary(walk);
}

async function verifyProofFile(file) {
  const text = await step("parse", () => fileText(file.slice(0, PROOF_BYTES_MAX + 1)));
  let decision;
  if (isOffline) {
    if (!pinned()?.note) throw new Unavailable("load the charter's file first");
    const charter = await step("charter", () => Charter.parse(pinned().note));
    decision = await verifyCertificate(text, { at: () => charter });
  } else {
    const log = new ServedLog();
    await log.sync();
    decision = await log.certificate(text);
  }
  const { token, cluster, proposal, approvers } = decision;
  const names = [...approvers].map((name) => name.split("/").at(-1)).join(", ");
  return `Decision ${token} of ${cluster}: ${proposal.kind} ${proposal.target}, approved by ${names}`;
}

function verifyFile(file) {
  return report(async (onProgress) => {
    const start = String.fromCharCode(...new Uint8Array(await file.slice(0, PROOF_HEADER.length).arrayBuffer()));
    if (start === PROOF_HEADER) return await verifyProofFile(file);
    await step("parse", () => demand(start.startsWith(EXPORT_HEADER), `${file.name} is neither a log export nor a certificate`));
    return await verifyExport(file, onProgress);
  });
}

function showPin(problem = "") {
  const id = pinned()?.id;
  const by = document.body.dataset.pin ? " by quorate board" : "";
  const groups = id?.slice("sha256:".length).match(/.{8}/g).join(" ");
  byId("pinned").textContent = `${problem}${id ? `Pinned${by}: sha256: ${groups}` : "No charter is pinned."}`;
  // An earlier result was for another pin.
  newestRun += 1;
  showResult({ state: "", text: "", detail: "" });
}

async function pinFile(file) {
  try {
    checkSecureContext();
    demand(file.size <= CHARTER_BYTES_MAX, "it is too long");
    const note = await fileText(file);
    memory.set(pinKey, { id: (await Charter.parse(note)).id, note });
    showPin();
  } catch (error) {
    showPin(`${file.name} ${error instanceof Invalid ? "is not a signed charter" : "cannot be read"}: ${error.message}. `);
  }
}

function pinDigest(typed) {
  const id = `sha256:${typed.replace(/\s/g, "").toLowerCase().replace(/^sha256:/, "")}`;
  if (!matches(DIGEST, id)) return showPin("A digest has 64 hexadecimal digits. ");
  memory.set(pinKey, { id });
  showPin();
}

/** Calls `use` with each file that is chosen, also with the same one again. */
function onFile(input, use) {
  input.addEventListener("change", () => {
    const [file] = input.files;
    input.value = "";
    if (file) use(file);
  });
}

export function startVerifier() {
  showPin();
  if (document.body.dataset.pin) {
    for (const control of byId("pin-form").querySelectorAll("input, [type=submit]")) control.disabled = true;
  }
  byId("pin-form").addEventListener("submit", (event) => {
    event.preventDefault();
    pinDigest(byId("pin-digest").value);
  });
  byId("pin-forget").addEventListener("click", () => {
    memory.clear();
    showPin();
  });
  onFile(byId("pin-file"), pinFile);
  onFile(byId("file"), verifyFile);
  document.addEventListener("dragover", (event) => event.preventDefault());
  document.addEventListener("drop", (event) => {
    event.preventDefault();
    if (event.dataTransfer.files.length > 0) verifyFile(event.dataTransfer.files[0]);
  });
  byId("walk").addEventListener("click", () => report(async (onProgress) => summary(await new ServedLog().walk(onProgress))));
}
