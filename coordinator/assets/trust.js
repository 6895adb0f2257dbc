// The served log as this browser trusts it: the pinned charter, and the newest head that it saw.
import { verifyCertificate, verifyHead, verifyProof } from "./certificate.js";
import { Chain, Charter, charterEntries, parseIncarnation } from "./charter.js";
import { Invalid, Unavailable, checkConsistency, demand, step, textOf, treeHash } from "./crypto.js";
import { parseHead, parseProof, splitOrigin, u63 } from "./formats.js";
import { Walk } from "./walk.js";

/** `localStorage`, or this page's memory where the browser has none. */
export const memory = {
  fallback: new Map(),
  get(key) {
    try {
      return JSON.parse(localStorage.getItem(`quorate:${key}`)) ?? this.fallback.get(key);
    } catch {
      return this.fallback.get(key);
    }
  },
  set(key, value) {
    try {
      localStorage.setItem(`quorate:${key}`, JSON.stringify(value));
    } catch {
      this.fallback.set(key, value);
    }
  },
  clear() {
    this.fallback.clear();
    try {
      for (const key of Object.keys(localStorage)) if (key.startsWith("quorate:")) localStorage.removeItem(key);
    } catch {
      // Nothing was stored there.
    }
  },
};

// One address may serve several networks in turn. A server that renames its network gets no green badge.
export const pinKey = `pin:${splitOrigin(document.body.dataset.origin ?? "")?.network ?? ""}`;

/** Returns `{ id, note }` of the pinned charter, if there is one. The note is optional. */
export const pinned = () => (document.body.dataset.pin ? { id: document.body.dataset.pin } : memory.get(pinKey));

export function checkPin(chain) {
  const id = pinned()?.id;
  return step("charter", () => demand(id === undefined || chain.has(id), "the pinned charter is not in this log"));
}

/** Fetches exact bytes as text. `refused` is the error for data that the log says it lacks. */
async function fetchText(path, refused = new Unavailable("the server lacks a proof")) {
  for (let attempt = 1; attempt <= 3; attempt++) {
    let response;
    let bytes;
    try {
      response = await fetch(path, { signal: AbortSignal.timeout(30000) });
      bytes = await response.arrayBuffer();
    } catch {
      break;
    }
    if (response.ok) return await step("parse", () => textOf(bytes));
    if (response.status === 400) throw refused;
    if (response.status !== 429) break;
    await new Promise((resume) => setTimeout(resume, 500 * attempt));
  }
  throw new Unavailable("the proof cannot be fetched");
}

const linesOf = (text) => text.split("\n").slice(0, -1);

/** Checks that one of two heads extends the other. */
async function checkSameLog(one, other) {
  const [older, newer] = one.size < other.size ? [one, other] : [other, one];
  if (older.size === newer.size) {
    return demand(older.root === newer.root, `two different logs of ${older.size} entries were signed: it was rewritten`);
  }
  const lacks = new Invalid(`this browser has seen ${newer.size} entries; the log was truncated, or this coordinator is behind`);
  const proof = await fetchText(`/proofs/consistency/${older.size}/${newer.size}`, lacks);
  await checkConsistency(older, newer, linesOf(proof).map(treeHash));
}

export class ServedLog {
  chain;
  /** Set if a signed recovery dropped entries that this browser had seen. */
  notice;
  #queue = Promise.resolve();

  /** Verifies the charters, the pin and the newest head. Call it before the other methods. */
  async sync(epoch) {
    if (this.chain?.newest.epoch !== epoch) await this.#loadChain();
    await checkPin(this.chain);
    const note = await fetchText("/proofs/checkpoint");
    const head = await step("parse", () => parseHead(note));
    await verifyHead(head, this.chain.at(head.size));
    await this.#remember(head, this.chain);
    return head;
  }

  async certificate(file) {
    const certificate = await verifyCertificate(file, this.chain);
    await this.#remember(certificate.head, this.chain);
    return certificate;
  }

  async decision(index) {
    return await this.certificate(await fetchText(`/log/${index}.tlog-proof`));
  }

  /** Verifies every entry below the newest head. */
  async walk(onProgress = () => {}) {
    const note = await fetchText("/proofs/checkpoint");
    const { size } = await step("parse", () => parseHead(note));
    const walk = new Walk();
    while (walk.tree.size < size) {
      const lines = linesOf(await fetchText(`/proofs/leaves/${walk.tree.size}`));
      if (lines.length === 0) break;
      for (const line of lines) if (walk.tree.size < size) await walk.push(line);
      onProgress(Number(walk.tree.size) / Number(size));
    }
    const head = await walk.finish(note);
    await checkPin(walk.chain);
    await this.#remember(head, walk.chain);
    return walk;
  }

  /** Verifies each charter's signatures, then that the log holds it at the index that was claimed. */
  async #loadChain() {
    const [chain, files] = [new Chain(), []];
    const entryAt = async (index) => {
      const file = await fetchText(`/log/${index}.tlog-proof`);
      const proof = await step("parse", () => parseProof(file));
      demand(proof.index === index, `the proof of entry ${index} is for another entry`);
      files.push(file);
      return textOf(proof.entry);
    };
    await step("charter", async () => {
      for (const index of linesOf(await fetchText("/proofs/charters")).map((line) => u63(line))) {
        demand(index !== null, "the list of charters is malformed");
        const note = await fetchText(`/proofs/charters/${chain.links.length + 1}`);
        const charter = await Charter.parse(note);
        const entries = charterEntries(note, charter);
        const first = index + 1n - BigInt(entries.length);
        demand((await entryAt(index)) === entries.at(-1), `entry ${index} is not the charter of epoch ${charter.epoch}`);
        demand(chain.newest !== undefined || first === 0n, "the log does not begin with its first charter");
        const isRecovery = chain.newest !== undefined && chain.newest.origin !== charter.origin;
        const incarnation = isRecovery ? parseIncarnation(await entryAt(first - 1n)) : undefined;
        demand(!isRecovery || incarnation.size === first - 1n, "the recovery continues another log");
        await chain.append(charter, index, incarnation);
      }
    });
    if (chain.newest === undefined) throw new Unavailable("no charter is certified yet");
    await checkPin(chain);
    let head;
    for (const file of files) {
      ({ head } = await verifyProof(file, chain));
      await this.#remember(head, chain);
    }
    for (const { incarnation } of chain.links) {
      if (incarnation !== undefined) await step("charter", () => checkSameLog(incarnation, head));
    }
    this.chain = chain;
  }

  /** Compares a verified head with the newest one that this browser saw, one head at a time. */
  #remember(head, chain) {
    const compared = this.#queue.then(() => step("consistency", () => this.#compare(head, chain)));
    this.#queue = compared.catch(() => {});
    return compared;
  }

  async #compare(head, chain) {
    const key = `seen:${chain.links[0].charter.id}`;
    const stored = memory.get(key);
    const seen = stored && { ...stored, size: BigInt(stored.size) };
    let isNewer = true;
    if (seen) {
      const at = chain.links.findLastIndex((link) => link.charter.origin === seen.origin);
      demand(at >= 0, `this browser has seen the log ${seen.origin}, which this one does not continue`);
      const recoveries = head.origin === chain.newest.origin ? chain.links.slice(at + 1) : [];
      const kept = recoveries.find((link) => link.incarnation?.size < seen.size)?.incarnation.size;
      if (kept === undefined) {
        await checkSameLog(seen, head);
        isNewer = head.size > seen.size;
      } else {
        this.notice = `A recovery that the operators signed kept ${kept} of the ${seen.size} entries that this browser had seen.`;
      }
    }
    if (isNewer) memory.set(key, { origin: head.origin, size: `${head.size}`, root: head.root });
  }
}

/** The words for the result of a verification. `error` is undefined if it passed. */
export function verdict(error) {
  if (error instanceof Invalid) return { state: "invalid", text: `✖ INVALID: ${error.step}`, detail: error.message };
  if (error !== undefined) return { state: "unavailable", text: `– cannot verify here: ${error.message}`, detail: "" };
  if (pinned()) return { state: "verified", text: "✔ verified against the pinned charter", detail: "" };
  return { state: "unpinned", text: "◐ consistent, charter not pinned", detail: "" };
}

export function checkSecureContext() {
  if (!isSecureContext) throw new Unavailable("no HTTPS");
}
