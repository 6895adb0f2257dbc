// Charters, and their succession by amendments and recoveries (formats.md, sections 7.4 and 12).
import { bytesOf, demand, digestOf, treeHash } from "./crypto.js";
import { COSIGNING_KEY, DIGEST, LABEL, NOTE_KEY, WORD, checkSigners, like, loadKey, matches } from "./formats.js";
import { originText, parseNote, parseStatement, positive, splitOrigin, u63 } from "./formats.js";

const COUNT = "(?:0|[1-9][0-9]{0,18})";
const SCOPE = `(?:${LABEL}|\\*)`;
const DOMAIN = `(?:${LABEL}|-)`;
const CLASSES = ["charter", "cluster", "irreversible", "local"];

/** Returns the rule for repeated lines whose words have these patterns. */
const rows = (min, max, ...words) => [(text) => (matches(words.join(" "), text) ? text.split(" ") : null), min, max];

const CHARTER = {
  origin: originText,
  epoch: positive,
  previous: like(`${DIGEST}|none`),
  faults: u63,
  threshold: u63,
  skew: positive,
  "max-age": positive,
  coordinator: rows(1, 7, "\\S+"),
  log: rows(0, 7, "\\S+"),
  operator: rows(1, Infinity, DOMAIN, "\\S+"),
  cluster: rows(1, Infinity, LABEL, LABEL, "(?:open|closed)"),
  member: rows(1, Infinity, LABEL, LABEL, DOMAIN),
  agent: rows(1, Infinity, LABEL, LABEL, "(?:observer|mute)", "\\S+"),
  class: rows(1, Infinity, SCOPE, `(?:${CLASSES.join("|")})`, `${COUNT}/${COUNT}`, COUNT, COUNT, COUNT, COUNT),
  budget: rows(1, Infinity, SCOPE, "(?:cluster|irreversible|local|target|global)", COUNT, COUNT, COUNT),
  rule: rows(0, 2000, SCOPE, LABEL, WORD),
  playbook: rows(0, 64, LABEL, DIGEST),
};

export const larger = (one, other) => (one > other ? one : other);
export const isDistinct = (values) => new Set(values).size === values.length;

/** Returns the approvals that a class's policy needs of `voices` voices. */
export const approvalsNeeded = (policy, voices) =>
  larger(policy.min, (voices * policy.numerator) / policy.denominator + 1n);

export class Charter {
  /** The party of each key, by name. Empty without parties. */
  parties = new Map();

  /** Parses a signed charter. `Chain` verifies its signatures. */
  static async parse(note) {
    const charter = new Charter();
    charter.note = parseNote(note);
    const fields = parseStatement(charter.note.text, "charter", CHARTER);
    const { origin, epoch, previous, threshold, skew } = fields;
    Object.assign(charter, { origin, epoch, previous, threshold, skew, fields }, splitOrigin(origin));
    charter.id = await digestOf(charter.note.text);
    const version = charter.rule("*", "version");
    charter.isV2 = ["2", "3", "4"].includes(version);
    charter.isV3 = ["3", "4"].includes(version);
    charter.isV4 = version === "4";
    const keysOf = async (lines) => {
      const keys = [];
      for (const words of lines) keys.push(await loadKey(words.at(-1)));
      return keys;
    };
    charter.coordinators = await keysOf(fields.coordinator);
    charter.logKeys = await keysOf(fields.log);
    charter.operators = await keysOf(fields.operator);
    charter.agents = (await keysOf(fields.agent)).map((key, at) => {
      const [cluster, member, mode] = fields.agent[at];
      return { key, cluster, member, isObserver: mode === "observer" };
    });
    charter.hasParties = charter.isV4 && charter.rule("*", "parties") === "on";
    const onlyVotes = (key) => charter.isV4 && charter.rule("*", `rights-${key.name.split("/").at(-1)}`) === "vote";
    charter.fullOperators = charter.operators.filter((key) => !onlyVotes(key));
    charter.#checkSettings();
    charter.#checkKeys();
    if (charter.hasParties) charter.#assignParties();
    return charter;
  }

  get keys() {
    return [...this.coordinators, ...this.logKeys, ...this.operators, ...this.agents.map((agent) => agent.key)];
  }

  /** Returns a cluster's `open` or `closed`, or undefined if there is no such cluster. */
  gate(cluster) {
    return this.fields.cluster.find(([name]) => name === cluster)?.[2];
  }

  /** Maps the members of a cluster to their failure domains. */
  members(cluster) {
    return new Map(this.fields.member.filter(([of]) => of === cluster).map((words) => words.slice(1)));
  }

  #scoped(lines, cluster, name) {
    const find = (scope) => lines.find((words) => words[0] === scope && words[1] === name);
    return find(cluster) ?? find("*");
  }

  rule(cluster, name) {
    return this.#scoped(this.fields.rule, cluster, name)?.[2];
  }

  policy(cluster, name) {
    if (name === "abandon") {
      return { ...this.policy(cluster, "cluster"), numerator: 0n, denominator: 1n, min: 2n, operators: 2n, veto: 0n };
    }
    const [, , share, ...rest] = this.#scoped(this.fields.class, cluster, name);
    const [numerator, denominator, min, operators, veto, start] = [...share.split("/"), ...rest].map(BigInt);
    return { numerator, denominator, min, operators, veto, start };
  }

  /** Returns the distinct parties that own one of these key names. */
  partiesOf(names) {
    return new Set([...names].map((name) => this.parties.get(name)));
  }

  /** f, the number of dishonest parties that are tolerated. It is 0 without parties. */
  get partyFaults() {
    return (larger(BigInt(new Set(this.parties.values()).size), 1n) - 1n) / 3n;
  }

  get partyQuorum() {
    return (BigInt(new Set(this.parties.values()).size) + this.partyFaults) / 2n + 1n;
  }

  /** Counts the operators with full rights among a set of key names, or with parties their parties. */
  countOperators(names) {
    const signers = this.fullOperators.map((key) => key.name).filter((name) => names.has(name));
    return BigInt(this.hasParties ? this.partiesOf(signers).size : signers.length);
  }

  #assignParties() {
    const { fields, parties } = this;
    for (const [at, key] of this.operators.entries()) parties.set(key.name, fields.operator[at][0]);
    for (const { key, cluster, member } of this.agents) parties.set(key.name, this.members(cluster).get(member));
    for (const { name } of this.coordinators) parties.set(name, this.rule("*", `party-${name.split("/").at(-1)}`));
    const led = this.partiesOf(this.fullOperators.map((key) => key.name));
    const owners = [...parties.values(), ...fields.member.map((words) => words[2])];
    demand(!led.has("-") && owners.every((party) => led.has(party)), "a key or member has no party with an operator");
    demand(led.size >= 2, "the charter has only one party");
  }

  #checkSettings() {
    const { fields } = this;
    const n = BigInt(this.coordinators.length);
    const isRemainder = (n === 6n && this.hasParties) || (n < 3n && this.incarnation > 1n);
    demand([3n, 4n, 5n, 7n].includes(n) || isRemainder, `a charter has ${n} coordinators`);
    demand(fields.faults <= (n - 1n) / 3n && this.threshold === (n + fields.faults) / 2n + 1n, "the threshold is wrong");
    demand((this.epoch === 1n) === (this.previous === "none"), "only the first charter has no predecessor");
    for (const [key, width] of Object.entries({ cluster: 1, member: 2, agent: 2, class: 2, budget: 2, rule: 2, playbook: 1 })) {
      demand(isDistinct(fields[key].map((words) => words.slice(0, width).join(" "))), `a ${key} is given twice`);
    }
    for (const [scope, rule, value] of fields.rule) {
      const isKnown = scope === "*" && ["1", "2", "3", "4"].includes(value);
      demand(rule !== "version" || isKnown, `unknown rules version ${value}`);
    }
    for (const name of CLASSES) {
      demand(this.#scoped(fields.class, "*", name) !== undefined, `the class ${name} is missing`);
    }
    for (const [scope, name] of fields.class) {
      const { numerator, denominator, min, start } = this.policy(scope, name);
      const isSound = name === "charter" ? scope === "*" && numerator * 2n >= denominator && min >= 2n : start > 0n;
      demand(numerator < denominator && min >= 1n && isSound, `the class ${name} is too weak`);
    }
    const members = new Set(fields.member.map(([cluster, member]) => `${cluster} ${member}`));
    demand(this.agents.every((agent) => members.has(`${agent.cluster} ${agent.member}`)), "an agent has no member");
  }

  #checkKeys() {
    const named = [
      ...this.coordinators.map((key) => [key, "coordinator", COSIGNING_KEY, "[1-9][0-9]*"]),
      ...this.operators.map((key) => [key, "operator", NOTE_KEY, LABEL]),
      ...this.agents.map(({ key }) => [key, "agent", NOTE_KEY, LABEL]),
    ];
    for (const [key, role, type, id] of named) {
      const prefix = `${this.network}/${role}/`;
      const isNamed = key.name.startsWith(prefix) && matches(id, key.name.slice(prefix.length));
      demand(isNamed && key.type === type, `${key.name} is not the key of a ${role}`);
    }
    demand(this.logKeys.every((key) => key.type === NOTE_KEY && key.name === this.origin), "a log key is misnamed");
    demand(isDistinct(named.map(([key]) => key.name)), "a key name occurs twice");
    demand(isDistinct(this.keys.map((key) => key.point)), "a public key occurs twice");
  }
}

/** Returns the entries in which the log holds a signed charter. */
export function charterEntries(note, charter) {
  if (bytesOf(note).length <= 48000) return [note];
  demand(charter.isV2, "the charter is too long for version 1");
  const pieces = [""];
  let length = 0;
  for (const line of note.split(/(?<=\n)/)) {
    const added = bytesOf(line).length;
    if (length + added > 47000) {
      pieces.push("");
      length = 0;
    }
    pieces[pieces.length - 1] += line;
    length += added;
  }
  const header = `quorate-charter-part/v1\nepoch ${charter.epoch}\ncharter ${charter.id}\n`;
  return pieces.map((piece, at) => `${header}part ${at + 1} ${pieces.length}\n\n${piece}`);
}

export function parseIncarnation(entry) {
  const note = parseNote(entry);
  const fields = parseStatement(note.text, "incarnation", {
    origin: originText,
    epoch: positive,
    "old-origin": originText,
    size: positive,
    root: treeHash,
    charter: like(DIGEST),
    reason: like("[!-~](?:[ -~]*[!-~])?"),
  });
  return { ...fields, note };
}

/** Checks that the signers of a note win the class `charter` of each of `charters`. */
async function checkOperators(note, charters) {
  const signers = await checkSigners(note, charters.flatMap((charter) => charter.operators));
  for (const charter of charters) {
    const policy = charter.policy("*", "charter");
    const have = charter.countOperators(new Set(charter.operators.filter((key) => signers.includes(key)).map((key) => key.name)));
    const ofPersons = larger(approvalsNeeded(policy, BigInt(charter.fullOperators.length)), policy.operators);
    const [need, unit] = charter.hasParties ? [charter.partyQuorum, "parties"] : [ofPersons, "operators"];
    demand(have >= need, `${have} ${unit} of epoch ${charter.epoch} signed, but ${need} are needed`);
  }
}

/** The charters of one log, oldest first, each with the index of its last entry. */
export class Chain {
  links = [];

  get newest() {
    return this.links.at(-1)?.charter;
  }

  has(id) {
    return this.links.some((link) => link.charter.id === id);
  }

  /** Returns the charter that applies to the entry at an index, or to a head of that size. */
  at(position) {
    return (this.links.findLast((link) => link.index < position) ?? this.links[0]).charter;
  }

  /** Appends the next charter. `incarnation` is the statement before it, after a recovery. */
  async append(charter, index, incarnation) {
    const old = this.newest;
    if (old === undefined) {
      demand(charter.epoch === 1n && charter.coordinators.length >= 3, "the log does not begin with a first charter");
    } else {
      const follows = charter.epoch === old.epoch + 1n && charter.previous === old.id && index > this.links.at(-1).index;
      demand(follows, `the charter of epoch ${charter.epoch} does not follow that of epoch ${old.epoch}`);
      const isKept = (charter.isV2 || !old.isV2) && (charter.isV3 || !old.isV3) && (charter.isV4 || !old.isV4);
      demand(isKept, "an amendment lowers the rules version");
    }
    if (incarnation !== undefined) {
      const step = charter.network === old?.network ? charter.incarnation - old.incarnation : 0n;
      const isNext = step === 1n || (step > 1n && charter.isV3);
      const namesBoth = incarnation["old-origin"] === old?.origin && incarnation.origin === charter.origin;
      const namesCharter = incarnation.epoch === charter.epoch && incarnation.charter === charter.id;
      demand(isNext && charter.salt !== old.salt && namesBoth && namesCharter, "the recovery does not fit its charters");
      await checkOperators(incarnation.note, [old, charter]);
    } else if (old !== undefined) {
      demand(charter.origin === old.origin, "the origin changes without a recovery");
      demand(charter.coordinators.length >= Math.min(3, old.coordinators.length), "too few coordinators remain");
    }
    await checkOperators(charter.note, old === undefined ? [charter] : [old, charter]);
    this.links.push({ charter, index, incarnation });
  }
}
