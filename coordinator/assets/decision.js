// Steps 5 and 6 of formats.md, section 9: a decision's text, votes and times.
// This mirrors proto/attest/src/history/authority.rs; a browser test compares the two.
import { approvalsNeeded, isDistinct, larger } from "./charter.js";
import { Invalid, bytesOf, demand, digestOf, step, textOf } from "./crypto.js";
import { DIGEST, LABEL, NAME, WORD, checkSigners, instant, like, matches, originText } from "./formats.js";
import { parseSignatureLines, parseStatement, positive, splitBlocks, splitOrigin, u63 } from "./formats.js";

// A suffix marks the kinds that no observer votes on (°) and those that must target a member (*).
const KINDS_BY_CLASS = {
  local: "restart* restart-dependency reset-peers* clean-disk* set-limits repair-network replay drill",
  cluster: `isolate-member unisolate-member* advance-epoch redistribute remove-member* add-member* transfer-leader*
    recover-vault* ban-peer unban-peer throttle force-view-change quiesce failover* repair-data* halt° resume°`,
  irreversible: `declare-dead readmit°* restore-backup wipe-member* resync* rollback-to-height revoke-key°
    activate-region° promote-replay°`,
  abandon: "abandon°",
};

const KINDS = new Map(
  Object.entries(KINDS_BY_CLASS).flatMap(([className, kinds]) =>
    kinds.split(/\s+/).map((kind) => [
      kind.replace(/[°*]+$/, ""),
      { className, hasProbe: !kind.includes("°"), needsMember: kind.includes("*") },
    ]),
  ),
);

// Under rules version 3 a majority of the operators approves these without observers.
const UNDO_KINDS = ["unban-peer", "unisolate-member"];

const DECISION = {
  origin: originText,
  epoch: positive,
  time: instant,
  cluster: like(LABEL),
  number: positive,
  continues: u63,
  approved: instant,
  "not-before": instant,
  expires: instant,
};

const PROPOSAL = {
  origin: originText,
  epoch: positive,
  charter: like(DIGEST),
  cluster: like(LABEL),
  incident: like(LABEL),
  kind: (text) => (KINDS.has(text) ? text : null),
  target: like(WORD),
  proposer: like(NAME),
  executor: [like(NAME), 0, 200],
  param: [like(`${LABEL}(?: ${WORD}){1,2}|(?:dead|fenced)(?: ${WORD}){3}`), 0, 664],
  plan: like(DIGEST),
  reason: like("[!-~](?:[ -~]{0,7998}[!-~])?"),
  evidence: [like(DIGEST), 0, 16],
  expires: instant,
  nonce: like("[0-9a-f]{32}"),
};

const LIMITS = {
  v1: { executors: 64, params: 64, votes: 64, proposal: 8192, leaf: 48000, reason: 256 },
  v2: { executors: 200, params: 664, votes: 512, proposal: 54000, leaf: 65535, reason: 8000 },
};
const SHORT_SPELLING_ABOVE = 64;
const WORK_MS_MAX = 86400000n;

class Proposal {
  constructor(text) {
    Object.assign(this, parseStatement(text, "proposal", PROPOSAL));
    Object.assign(this, KINDS.get(this.kind));
    if (this.executor.length > SHORT_SPELLING_ABOVE) {
      this.executor = this.executor.map((label) => `${splitOrigin(this.origin).network}/agent/${label}`);
    }
    const lines = this.param.map((line) => line.split(" "));
    this.param = lines.flatMap(([key, value, extra, identity]) => [
      { key, value, extra },
      ...(identity === undefined ? [] : [{ key: "identity", value, extra: identity }]),
    ]);
    const isMisspelt = this.param.length > SHORT_SPELLING_ABOVE ? ([key]) => key === "identity" : (words) => words.length > 3;
    demand(!lines.some(isMisspelt), "the parameters are not in their canonical spelling");
    demand(!this.has("rollback") || matches(DIGEST, this.single("rollback")?.value), "the rollback is malformed");
    this.member = matches(`member:${LABEL}`, this.target) ? this.target.slice("member:".length) : undefined;
    this.declares = this.kind === "declare-dead" || (this.kind === "restore-backup" && this.has("survivor"));
    this.ended = this.declares ? [...this.all("dead"), ...this.all("fenced")] : [];
    this.reseats = this.declares && this.single("method")?.value === "reseat";
  }

  all(key) {
    return this.param.filter((param) => param.key === key);
  }

  has(key) {
    return this.all(key).length > 0;
  }

  single(key) {
    const found = this.all(key);
    return found.length === 1 ? found[0] : undefined;
  }

  /** Returns the value of a parameter that occurs once, with one word. */
  word(key) {
    const param = this.single(key);
    return param?.extra === undefined ? param?.value : undefined;
  }
}

async function parseDecision(entry, charter) {
  const blocks = splitBlocks(textOf(entry));
  const decision = parseStatement(blocks[0], "decision", DECISION);
  demand(blocks.length === 4, "a decision needs a proposal and an approving note");
  const limits = charter.isV2 ? LIMITS.v2 : LIMITS.v1;
  const proposal = new Proposal(blocks[1]);
  proposal.id = await digestOf(blocks[1]);
  const sizes = {
    executors: proposal.executor.length,
    params: proposal.param.length,
    proposal: bytesOf(blocks[1]).length,
    leaf: entry.length,
    reason: proposal.reason.length,
  };
  for (const [what, size] of Object.entries(sizes)) demand(size <= limits[what], `the limit on the ${what} is exceeded`);
  for (const { origin, epoch } of [decision, proposal]) {
    demand(origin === charter.origin, `the decision belongs to ${origin}, not to ${charter.origin}`);
    demand(epoch === charter.epoch, `the decision is of epoch ${epoch}, but the charter of epoch ${charter.epoch}`);
  }
  demand(proposal.charter === charter.id, "the proposal names another charter");
  demand(proposal.cluster === decision.cluster && charter.gate(decision.cluster), "the cluster is wrong or unknown");
  const votes = { text: blocks[2], lines: parseSignatureLines(blocks[3], limits.votes) };
  return { ...decision, token: `${charter.incarnation}.${decision.number}`, proposal, votes };
}

/** R7: executors, target, and the parameters that only some kinds may have. */
function checkProposal(proposal, charter, agents) {
  const { kind, target, member } = proposal;
  const [members, isAbandon] = [charter.members(proposal.cluster), kind === "abandon"];
  demand(isAbandon === (proposal.executor.length === 0), "only an abandon has no executor");
  demand(proposal.executor.every((name) => agents.has(name)), "an executor is not an agent of the cluster");
  const isOther = !proposal.needsMember && !members.has(target) && !target.startsWith("member:");
  demand(member === undefined ? isOther : kind === "add-member" || members.has(member), "the target is not a member");
  const mayExpire = ["ban-peer", "isolate-member"].includes(kind);
  const { declares } = proposal;
  const allowed = { dead: declares, fenced: declares, identity: declares, survivor: declares, stopped: isAbandon, "ttl-ms": mayExpire };
  for (const [key, isAllowed] of Object.entries(allowed)) demand(isAllowed || !proposal.has(key), `${kind} takes no ${key}`);
  if (kind === "ban-peer" || proposal.has("ttl-ms")) demand(positive(proposal.word("ttl-ms")) !== null, "ttl-ms is invalid");
  if (isAbandon) {
    const namesDecision = target.startsWith("decision:") && positive(target.slice("decision:".length)) !== null;
    demand(namesDecision && proposal.single("stopped"), "an abandon must name a decision and how it was stopped");
  }
  if (kind === "readmit") {
    demand(readmitted(proposal) === member, "a readmission must target its member");
    const hasOwnAgent = proposal.executor.some((name) => agents.get(name).member === member);
    demand(hasOwnAgent || !charter.isV2, "a member is readmitted by its own agent");
  }
}

function readmitted(proposal) {
  const [member, host, directory] = ["member", "host", "directory"].map((key) => proposal.word(key));
  demand(matches(LABEL, member) && host && directory, "a readmission needs one member, host and directory");
  return member;
}

/** R12: the survivor, the dead and the fenced members are exactly the roster. */
function checkDeclaration(proposal, charter, agents) {
  demand(charter.gate(proposal.cluster) === "closed", "a declaration needs closed gates");
  const survivor = proposal.single("survivor")?.value;
  const ended = proposal.ended.map((param) => param.value);
  const sorted = (names) => [...names].sort().join(" ");
  const roster = sorted(charter.members(proposal.cluster).keys());
  demand(survivor && ended.length > 0 && sorted([survivor, ...ended]) === roster, "the declaration does not list each member once");
  demand(proposal.ended.every(({ extra }) => matches(`(?:stop|proof):${DIGEST}|attest:.+`, extra)), "a member's end is malformed");
  const identities = proposal.all("identity");
  const areValid = identities.every(({ extra }) => matches(`${DIGEST}|-`, extra));
  demand(areValid && sorted(identities.map(({ value }) => value)) === sorted(ended), "each ended member needs one identity");
  const seat = proposal.reseats ? readmitted(proposal) : undefined;
  demand(!proposal.reseats || proposal.all("dead").some(({ value }) => value === seat), "only a dead member can be reseated");
  const others = proposal.executor.map((name) => agents.get(name).member).filter((member) => member !== seat);
  demand(others.length === 1 && others[0] === survivor, "a declaration is executed by its survivor's agent");
}

/** R15, as far as one leaf shows: the parameters of a playbook's attempt. */
function checkAttempt(proposal, charter) {
  const terms = ["timers", "rise", "people", "closing"];
  if (!["playbook", "rung", "rung-pause", "on-failure", "rto", ...terms].some((key) => proposal.has(key))) return;
  const why = "the parameters of the playbook's attempt are invalid";
  const pair = (key, parseFirst, parseSecond) => {
    const param = proposal.single(key);
    const values = param?.extra === undefined ? [null] : [parseFirst(param.value), parseSecond(param.extra)];
    demand(!values.includes(null), why);
    return values;
  };
  const [id, digest] = pair("playbook", like(LABEL), like(DIGEST));
  demand(charter.fields.playbook.some((line) => line[0] === id && line[1] === digest), `the playbook ${id} is not pinned`);
  const [stepNumber, fraction] = pair("rung", positive, like("(?:[1-9]|10)/(?:[1-9]|10)"));
  const [attempt, attempts] = fraction.split("/").map(Number);
  const [onFailure] = pair("on-failure", like("retry|next|escalate"), like("p[1-4]"));
  pair("rung-pause", u63, u63);
  demand(stepNumber <= 16n && attempt <= attempts && (onFailure === "retry") === attempt < attempts, why);
  const ascends = ([first, second]) => first <= second;
  demand(!proposal.has("rto") || ascends(pair("rto", u63, u63)), why);
  if (!terms.some((key) => proposal.has(key))) return;
  const [rises, people] = [proposal.all("rise"), proposal.all("people")];
  demand(ascends(pair("timers", u63, u63)) && rises.length <= 4 && people.length >= 1 && people.length <= 9, why);
  demand(rises.every(({ value, extra }) => matches("p[1-4]", value) && u63(extra) !== null), why);
  demand(people.every(({ value, extra }, at) => value === `${at + 1}` && matches(LABEL, extra)), why);
  demand(proposal.all("closing").every(({ value, extra }) => matches(LABEL, value) && extra === undefined), why);
}

/** Too few approvals. With the members that the log has declared dead, they might suffice. */
export class TooFewApprovals extends Invalid {}

/** Returns the operators that the proposal's class, or its adoption of data, asks for. */
function operatorsAskedFor(proposal, charter) {
  const adopts = proposal.kind === "restart" && proposal.single("planned")?.value === "yes" && proposal.word("accept-loss") === "any";
  const toAdopt = charter.isV4 && adopts ? charter.policy(proposal.cluster, "irreversible").operators : 0n;
  return larger(charter.policy(proposal.cluster, proposal.className).operators, toAdopt);
}

/** Returns the party that owns the targeted key or member, if there is one. */
function partyOfTarget({ target, cluster }, charter) {
  if (!charter.hasParties || matches("decision:[1-9][0-9]*", target)) return undefined;
  const ofKey = target.startsWith("key:") ? charter.parties.get(target.slice("key:".length)) : undefined;
  const at = target.lastIndexOf(":");
  const mayBeMember = at >= 0 && target.slice(0, at) !== "cluster";
  return ofKey ?? (mayBeMember ? charter.members(cluster).get(target.slice(at + 1)) : undefined);
}

/** R4 with parties: each has one vote. `struck` are the keys that equivocated. */
function checkParties(proposal, charter, agents, approvers, { members, voters: struck }) {
  const out = new Set([...members, ...proposal.ended.filter(({ key }) => key === "dead").map(({ value }) => value)]);
  const observers = [...agents.values()].filter(({ member, isObserver }) => isObserver && proposal.hasProbe && !out.has(member));
  /** Maps each party with a vote among `keys` to whether it approves. */
  const votesOf = (keys) => {
    const votes = new Map();
    for (const { name } of keys) {
      const party = charter.parties.get(name);
      if (struck.includes(name)) votes.set(party, false);
      else if (approvers.has(name) && !votes.has(party)) votes.set(party, true);
    }
    return votes;
  };
  const count = (votes) => BigInt([...votes.values()].filter(Boolean).length);
  const ofOperators = votesOf(charter.fullOperators);
  const votes = new Map([...votesOf([...charter.operators, ...observers.map(({ key }) => key)]), ...ofOperators]);
  const least = operatorsAskedFor(proposal, charter) > 0n ? charter.partyQuorum : 0n;
  demand(count(ofOperators) >= least, `operators of ${count(ofOperators)} parties approved, but ${least} are needed`);
  const owner = partyOfTarget(proposal, charter);
  const isOwn = proposal.className === "local" && proposal.executor.every((name) => charter.parties.get(name) === owner);
  const need = isOwn && least === 0n && votes.get(owner) ? charter.partyFaults + 1n : charter.partyQuorum;
  demand(count(votes) >= need, `${count(votes)} parties approved, but ${need} are needed`);
  return count(ofOperators);
}

/** R4 and section 6, without parties. Returns the number of operators who approved. */
function checkTally(proposal, charter, agents, approvers, tombstoned) {
  const { className } = proposal;
  const policy = charter.policy(proposal.cluster, className);
  const domains = charter.members(proposal.cluster);
  const listed = (key) => proposal.ended.filter((param) => param.key === key).map((param) => param.value);
  const out = new Set([...tombstoned, ...listed("dead")]);
  const targets = new Set(className === "local" ? [] : [proposal.member, ...(charter.isV2 ? listed("fenced") : [])]);
  const [voices, targeted] = [new Map(), new Map()];
  for (const { key, member, isObserver } of agents.values()) {
    if (!isObserver || !proposal.hasProbe || out.has(member)) continue;
    const voice = domains.get(member) === "-" ? key.name : domains.get(member);
    const group = targets.has(member) ? targeted : voices;
    group.set(voice, [...(group.get(voice) ?? []), key.name]);
  }
  const hasOperatorsInN = ["irreversible", "abandon"].includes(className) || voices.size === 0;
  const n = BigInt(voices.size + (hasOperatorsInN ? charter.operators.length : 0));
  const majority = { numerator: 1n, denominator: 2n, min: larger(policy.min, 2n) };
  let need = approvalsNeeded(policy, n);
  if (charter.isV2 && voices.size > 0) {
    for (const [voice, names] of targeted) if (!voices.has(voice)) voices.set(voice, names);
  } else if (charter.isV2 && className !== "abandon") {
    need = approvalsNeeded(majority, n);
  }
  const approving = (names) => names.filter((name) => approvers.has(name)).length;
  const operators = charter.countOperators(approvers);
  const domainsFor = [...voices.values()].filter((names) => approving(names) * 2 > names.length).length;
  const have = BigInt(approving(charter.operators.map((key) => key.name)) + domainsFor);
  const least = operatorsAskedFor(proposal, charter);
  demand(operators >= least, `${operators} operators approved, but ${least} are needed`);
  const isReversible = ["local", "cluster"].includes(className);
  const all = BigInt(charter.fullOperators.length);
  const alone = UNDO_KINDS.includes(proposal.kind) ? approvalsNeeded(majority, all) : larger(all, majority.min);
  const winAlone = charter.isV3 && isReversible && operators >= alone;
  if (have < need && !winAlone) throw new TooFewApprovals(`${have} approvals count, but ${need} are needed`);
  return operators;
}

/** Returns whether the operators who have not approved are enough for a veto. */
function canBeVetoed(proposal, charter, approvers) {
  const names = charter.fullOperators.map((key) => key.name);
  if (!charter.hasParties) return names.some((name) => !approvers.has(name) && proposal.target !== `key:${name}`);
  const left = charter.partiesOf(names);
  for (const party of charter.partiesOf(names.filter((name) => approvers.has(name)))) left.delete(party);
  left.delete(partyOfTarget(proposal, charter));
  return BigInt(left.size) > charter.partyFaults;
}

/** R6: the veto window, the start window, and the delay of a declaration. */
function checkTimes(decision, charter, approvers) {
  const { approved, time, "not-before": notBefore, expires, proposal, cluster } = decision;
  const policy = charter.policy(cluster, proposal.className);
  demand(approved <= time && time <= notBefore && notBefore < expires, "the times are out of order");
  const allAgree = !canBeVetoed(proposal, charter, approvers);
  const isEmptyRejoin = proposal.kind === "readmit" && proposal.word("contents") === "empty";
  const givesNothingUp = charter.isV4 && isEmptyRejoin && proposal.word("accept-loss") === "0";
  demand(allAgree || givesNothingUp || time >= approved + policy.veto, "the veto window was still open");
  const keepsWindow = charter.isV2 && proposal.className === "irreversible";
  const outlives = keepsWindow ? time >= proposal.expires : expires > proposal.expires;
  demand(decision.continues > 0n || !outlives, "the decision outlives its proposal");
  const work = (keepsWindow ? u63(proposal.word("work-ms")) : null) ?? 0n;
  const former = charter.isV3 ? proposal.all("former") : [];
  const attestsFormer = former.some(({ extra }) => matches("attest:.+", extra));
  const isStopped = !attestsFormer && proposal.ended.every(({ extra }) => extra.startsWith("stop:"));
  const waits = proposal.declares && !(charter.isV2 && isStopped);
  const staysOff = ({ extra }) => extra === "attest:stays-off";
  const isOff = (param) => staysOff(param) || !param.extra.startsWith("attest:");
  // The survivor's agent decides whether to skip the wait, so the start window covers it.
  const maySkip = waits && charter.isV3 && proposal.ended.every(isOff) && former.every(staysOff);
  const delay = larger(charter.fields["max-age"], u63(charter.rule(cluster, "lease")) ?? 0n) + charter.skew;
  const longest = policy.start + (work <= WORK_MS_MAX ? work : 0n) + (maySkip ? delay : 0n);
  demand(expires <= notBefore + longest, "the start window is too long");
  if (waits && !maySkip && !(charter.isV2 && decision.continues > 0n)) {
    demand(notBefore >= time + delay, "the declaration starts too early");
  }
}

/**
 * Verifies a decision's leaf under the charter in force. A reader of the whole log passes
 * `excluded`, which returns the tombstoned members and the equivocating voters of a proposal.
 */
export async function verifyDecision(entry, charter, excluded = () => ({ members: [], voters: [] })) {
  const decision = await step("leaf", () => parseDecision(entry, charter));
  return await step("votes", async () => {
    const { proposal, votes } = decision;
    const own = charter.agents.filter((agent) => agent.cluster === decision.cluster);
    const agents = new Map(own.map((agent) => [agent.key.name, agent]));
    demand(isDistinct(proposal.executor), "an executor is named twice");
    checkProposal(proposal, charter, agents);
    checkAttempt(proposal, charter);
    if (proposal.declares) checkDeclaration(proposal, charter, agents);
    const { origin, epoch, id, expires } = proposal;
    const approval = `quorate-vote/v1\norigin ${origin}\nepoch ${epoch}\nproposal ${id}\nverdict approve\nexpires ${expires}\n`;
    demand(votes.text === approval, "the votes do not approve this proposal");
    const observers = own.filter((agent) => agent.isObserver).map((agent) => agent.key);
    const signers = await checkSigners(votes, [...charter.operators, ...observers]);
    const approvers = new Set(signers.map((key) => key.name));
    const { members, voters } = excluded(proposal);
    const counted = new Set([...approvers].filter((name) => !voters.includes(name)));
    const operators = charter.hasParties
      ? checkParties(proposal, charter, agents, approvers, { members, voters })
      : checkTally(proposal, charter, agents, counted, members);
    checkTimes(decision, charter, approvers);
    const isAttested = proposal.ended.some(({ extra }) => extra.startsWith("attest:"));
    const attestsHosts = charter.hasParties && proposal.all("former").some(({ extra }) => matches("attest:.+", extra));
    const [attesters, who] = charter.hasParties ? [charter.partyQuorum, "a quorum of parties"] : [2n, "two operators"];
    demand(!(isAttested || attestsHosts) || operators >= attesters, `an attestation needs ${who}`);
    return { ...decision, approvers };
  });
}
