// Verifies a whole log from its first entry: every signature, rising tokens and the charters' chain.
import { verifyHead } from "./certificate.js";
import { Chain, Charter, charterEntries, parseIncarnation } from "./charter.js";
import { Frontier, Invalid, demand, fromBase64, leafHash, step, textOf } from "./crypto.js";
import { verifyDecision } from "./decision.js";
import { ENTRY_BYTES_MAX, checkSigners, parseHead, parseSignatureLines, splitBlocks } from "./formats.js";

const field = (block, key) => new RegExp(`^${key} (.*)$`, "m").exec(block ?? "")?.[1];

/** Follows which members of a cluster are declared dead, since their agents have no vote (R12, R14, R18). */
class Tombstones {
  number = 0n;
  #state = { dead: new Set(), action: undefined };
  #before;

  get members() {
    return this.#state.dead;
  }

  decided({ proposal, continues, number }, charter) {
    this.number = number;
    this.#before = structuredClone(this.#state);
    const { dead, action } = this.#state;
    if (proposal.kind === "abandon") {
      this.#end(true);
    } else if (continues > 0n && action !== undefined) {
      action.rollsBack ||= action.awaited.size === 0 && action.isHarmful;
      action.hasJoined &&= !action.rollsBack;
      Object.assign(action, { awaited: new Set(proposal.executor), isHarmful: false });
    } else {
      if (proposal.declares) dead.delete(proposal.single("survivor").value);
      for (const { value } of proposal.ended) dead.add(value);
      const member = proposal.kind === "readmit" || proposal.reseats ? proposal.word("member") : undefined;
      const wasDead = dead.delete(member);
      const [awaited, hasRollback] = [new Set(proposal.executor), proposal.has("rollback")];
      this.#state.action = { first: number, awaited, hasRollback, wasDead, readmits: charter.isV2 ? member : undefined };
    }
  }

  reported(report, member) {
    const { action } = this.#state;
    demand(action?.awaited.delete(field(report, "agent")), "no report of this agent is awaited");
    const effect = field(report, "effect");
    const declines = field(report, "answer")?.startsWith("refused-") && effect === "none";
    action.hasStarted ||= !declines || this.number !== action.first;
    action.hasJoined ||= effect === "effective" && !action.rollsBack && member === action.readmits;
    action.isHarmful ||= effect === "harmful" && action.hasRollback && !action.rollsBack;
    if (action.awaited.size === 0 && !action.isHarmful) this.#end(action.hasStarted);
  }

  voided(detail, charter) {
    if (detail === `refused ${this.number}` && this.#before !== undefined) this.#state = this.#before;
    if (detail?.startsWith(`cancelled ${this.number} `) && charter.isV2) this.#end(false);
  }

  #end(hasStarted) {
    const { dead, action } = this.#state;
    if (action?.readmits && !action.hasJoined && (action.wasDead || hasStarted)) dead.add(action.readmits);
    this.#state.action = undefined;
  }
}

export class Walk {
  chain = new Chain();
  tree = new Frontier();
  decisions = 0;
  #clusters = new Map();
  #equivocators = new Map();
  #keys = [];
  #parts = [];
  #incarnation;

  /** Verifies the next `leaf` line of an export. */
  async push(line) {
    const index = this.tree.size;
    try {
      const [word, position, hash, encoded, ...rest] = line.split(" ");
      const entry = await step("parse", () => {
        demand(word === "leaf" && encoded && rest.length === 0, "the line is malformed");
        demand(position === `${index}`, `entry ${position} stands in the place of entry ${index}`);
        return fromBase64(encoded);
      });
      await step("inclusion", async () => demand((await leafHash(entry)) === hash, "the entry does not match its hash"));
      await step("leaf", () => this.#entry(entry, index));
      await this.tree.append(hash);
    } catch (error) {
      if (error instanceof Invalid) error.index = index;
      throw error;
    }
  }

  /** Verifies that `note` is a certified head of exactly the entries so far, and returns it. */
  async finish(note) {
    const head = await step("parse", () => {
      demand(this.chain.newest && this.#parts.length === 0 && !this.#incarnation && note, "the log is cut off");
      return parseHead(note);
    });
    await step("inclusion", async () => {
      demand(head.size === this.tree.size, `the signed log has ${head.size} entries, but ${this.tree.size} are here`);
      demand(head.root === (await this.tree.root()), "the entries do not lead to the signed root");
    });
    await verifyHead(head, this.chain.newest);
    return head;
  }

  async #entry(entry, index) {
    demand(entry.length <= ENTRY_BYTES_MAX, "the entry is too long");
    const text = textOf(entry);
    const kind = /^quorate-([a-z-]+)\/v1\n/.exec(text)?.[1];
    if (kind === "charter" || kind === "charter-part") return await step("charter", () => this.#charter(text, index));
    demand(this.chain.newest && this.#parts.length === 0 && !this.#incarnation, "a charter must come next");
    if (kind === "decision") return await this.#decision(entry);
    if (kind !== "incarnation") return await this.#other(kind, splitBlocks(text));
    await step("charter", async () => {
      this.#incarnation = parseIncarnation(text);
      const { size, root } = this.#incarnation;
      demand(size === index && root === (await this.tree.root()), "the recovery continues another log");
    });
  }

  async #charter(text, index) {
    this.#parts.push(text);
    const [number, count] = (field(splitBlocks(text)[0], "part") ?? "1 1").split(" ").map(Number);
    demand(number === this.#parts.length && count <= 24, "a part of the charter is missing");
    if (number < count) return;
    const parts = this.#parts.splice(0);
    const note = count === 1 ? text : parts.map((part) => part.slice(part.indexOf("\n\n") + 2)).join("");
    const charter = await Charter.parse(note);
    demand(charterEntries(note, charter).join("\0") === parts.join("\0"), "the charter is not split canonically");
    await this.chain.append(charter, index, this.#incarnation);
    this.#incarnation = undefined;
    this.#keys = [...new Set([...charter.keys, ...this.#keys])];
  }

  #cluster(name) {
    if (!this.#clusters.has(name)) this.#clusters.set(name, new Tombstones());
    return this.#clusters.get(name);
  }

  async #decision(entry) {
    const excluded = ({ cluster, id }) => ({ members: this.#cluster(cluster).members, voters: this.#equivocators.get(id) ?? [] });
    const decision = await verifyDecision(entry, this.chain.newest, excluded);
    const cluster = this.#cluster(decision.cluster);
    const next = cluster.number + 1n;
    await step("tokens", () => demand(decision.number === next, `the decision has number ${decision.number}, but ${next} is next`));
    cluster.decided(decision, this.chain.newest);
    this.decisions += 1;
  }

  async #other(kind, blocks) {
    const [charter, [header, statement]] = [this.chain.newest, blocks];
    const agent = charter.agents.find(({ key }) => key.name === field(header, "agent"));
    // A void, evidence or a start permit may carry signatures from an earlier epoch.
    const signers = new Map([
      ["act", charter.fullOperators],
      ["pause", charter.fullOperators],
      ["override", this.#keys.filter((key) => key.name.startsWith(`${charter.network}/operator/`))],
      ["outcome", agent === undefined ? [] : [agent.key]],
      ["void", this.#keys],
      ["evidence", this.#keys],
    ]).get(kind);
    demand(signers !== undefined, "the entry is of an unknown kind");
    const isInForce = field(header, "origin") === charter.origin && field(header, "epoch") === `${charter.epoch}`;
    demand(isInForce || field(header, "rule") === "start-permit", "the entry is of another origin or epoch");
    demand(kind === "void" || blocks.at(-1).startsWith("—"), "the entry is not signed");
    for (const [at, block] of blocks.entries()) {
      if (!block.startsWith("—")) continue;
      await step("votes", () => checkSigners({ text: blocks[at - 1], lines: parseSignatureLines(block, 512) }, signers));
    }
    const cluster = this.#cluster(field(header, "cluster"));
    if (kind === "outcome") {
      const isCurrent = [header, statement].every((block) => field(block, "number") === `${cluster.number}`);
      await step("tokens", () => demand(isCurrent, "the outcome is not of the newest decision"));
      cluster.reported(statement, agent.member);
    } else if (kind === "void") {
      cluster.voided(field(header, "detail"), charter);
    } else if (kind === "evidence" && field(header, "kind") === "vote") {
      const id = field(statement, "proposal");
      this.#equivocators.set(id, [...(this.#equivocators.get(id) ?? []), field(header, "key")?.split("+")[0]]);
    }
  }
}
