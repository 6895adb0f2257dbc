//! Chooses the next step of a recovery from what the coordinators know.
//!
//! The advice binds nothing: every command that it suggests is checked again when it runs.

pub(super) mod chain;
mod compare;
mod declaration;
pub(super) mod failover;
mod idle;
mod second_choice;
mod stalled;
mod start;
mod unread;

use std::collections::BTreeSet;

use quorate_attest::charter::Charter;
use quorate_attest::id::MemberId;
use quorate_attest::number::{FencingToken, Incarnation};
use quorate_attest::reading::{Cause, ClusterReadings};
use quorate_attest::remediation::Kind;
use quorate_attest::start::DECLARE_WORD;
use quorate_node::observe::STOPPED_FACT;
use quorate_node::systems;
use quorate_proto::pb::v1::{
    AgentState, ClusterStatus, ClusterVerdict, Decision, DecisionState, Fact, MemberState,
    MemberStatus, Proposal, ProposalState, ValidatorRole,
};
use quorate_proto::shell;

pub(super) use self::idle::has_idle;
pub(super) use self::second_choice::has_failed;
pub(super) use self::start::{is_start, returning, start_members};
use crate::files::AGENT_CONFIG;
use crate::names::{last, short};
use crate::recovery::{Action, Recovery, Step, Survivor, has_word};

/// The inputs of the advice for one cluster.
pub(super) struct Situation<'a> {
    pub(super) cluster: &'a ClusterStatus,
    /// The coordinator's verdict; a released one gives none.
    pub(super) verdict: Option<&'a ClusterVerdict>,
    /// The newest facts of its agents.
    pub(super) facts: Vec<Fact>,
    /// The last reading of each member.
    pub(super) readings: ClusterReadings,
    /// Its open and approved proposals.
    pub(super) proposals: Vec<Proposal>,
    /// Its newest `declare-dead` decision.
    pub(super) declaration: Option<Decision>,
    /// Some of the declarations before that one, newest first.
    pub(super) earlier: Vec<Decision>,
    /// Whether the rules let any tombstoned member be the survivor.
    pub(super) has_second_choice: bool,
    /// The charter in force, if the advice needs it and a coordinator has answered.
    pub(super) charter: Option<Charter>,
    /// The members that have no part in the quorum, if a coordinator has answered.
    pub(super) enforcers: BTreeSet<MemberId>,
    /// The members that come back with their data, if the newest declaration is a start.
    pub(super) returning: BTreeSet<MemberId>,
    /// The members whose hosts may have joined after the newest declaration.
    pub(super) new_hosts: BTreeSet<MemberId>,
    /// The targets of the bans, isolations and halts in force, if a member runs without participating.
    pub(super) restricted: BTreeSet<String>,
    pub(super) incarnation: Option<Incarnation>,
    /// The contexts of the caller's configuration.
    pub(super) contexts: &'a [String],
    /// The caller's `--context`, which suggested commands repeat.
    pub(super) context: Option<&'a str>,
    /// Whether commands need `--cluster`.
    pub(super) names_cluster: bool,
}

/// Returns whether `cluster` misses a member.
pub(super) fn is_damaged(cluster: &ClusterStatus) -> bool {
    cluster.members.iter().any(is_missing)
}

/// Returns whether the system of `cluster` recovers by a declaration, by its profile or its agents' word.
pub(super) fn declares(cluster: &ClusterStatus, facts: &[Fact]) -> bool {
    systems::declaration(&cluster.adapter).is_some() || has_word(facts, DECLARE_WORD)
}

/// Returns the advice, unless no member is missing, idle or unread, and no start is due.
pub(super) fn advise(situation: &Situation<'_>) -> Option<Recovery> {
    let first = situation.start_due().or_else(|| situation.declaration_under_way());
    let mut recovery = first.or_else(|| {
        if situation.needs_second_choice() {
            Some(situation.second_choice())
        } else if situation.awaits_members() {
            Some(situation.not_started())
        } else if situation.has_lost_quorum() {
            Some(situation.lost_quorum())
        } else if situation.is_stalled() {
            Some(situation.stalled())
        } else {
            situation.unread_members().or_else(|| situation.missing_members())
        }
    })?;
    recovery.next.splice(0..0, situation.free_slot());
    Some(recovery)
}

/// Replaces the steps that need a decision, for coordinators that have no leader.
pub(super) fn without_coordinators(mut recovery: Recovery) -> Recovery {
    recovery.next.retain(|step| matches!(step.action, Action::StartMember | Action::RunAgent));
    let why = "The coordinators have no quorum, so nothing can be decided. Start them; if most are \
               lost for good, run this on a surviving coordinator's host:";
    let words = ["quorate", "recover", "collect", "--out", "survivor.collection"];
    recovery.next.push(step(Action::Collect, None, why, &words));
    recovery
}

/// A member that `remove-member` took out stays in the charter, but its cluster does not count it.
fn is_missing(member: &MemberStatus) -> bool {
    !member.removed && (is_tombstoned(member) || is_failing(member))
}

fn is_tombstoned(member: &MemberStatus) -> bool {
    !member.tombstoned_by.is_empty()
}

fn is_up(member: &MemberStatus) -> bool {
    member.health() == MemberState::Up
}

fn is_failing(member: &MemberStatus) -> bool {
    matches!(member.health(), MemberState::Down | MemberState::Unreachable)
}

fn has_agent(member: &MemberStatus) -> bool {
    member.agent_state() == AgentState::Live
}

fn names<'a>(members: impl IntoIterator<Item = &'a &'a MemberStatus>) -> String {
    members.into_iter().map(|one| one.member.as_str()).collect::<Vec<_>>().join(", ")
}

fn step(action: Action, member: Option<&MemberStatus>, why: &str, words: &[&str]) -> Step {
    let arguments: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    Step {
        action,
        member: member.map(|member| member.member.clone()),
        why: why.to_owned(),
        command: shell::command(&arguments),
        arguments,
    }
}

fn start(member: &MemberStatus, why: &str) -> Step {
    let words = ["quorate", "agent", "start-member", "--config", AGENT_CONFIG];
    step(Action::StartMember, Some(member), why, &words)
}

/// Lists the members that do not do their part, for the end of a summary.
fn absences(missing: &[&MemberStatus], idle: &[&MemberStatus]) -> String {
    let lists = [("missing", missing), ("not participating", idle)].into_iter();
    let lists = lists.filter(|(_, members)| !members.is_empty());
    let parts = lists.map(|(state, members)| format!("{state}: {}", names(members)));
    parts.collect::<Vec<_>>().join("; ")
}

fn hold(member: &MemberStatus, why: &str) -> Step {
    hold_for("quorum lost", member, why)
}

fn hold_for(reason: &str, member: &MemberStatus, why: &str) -> Step {
    let words =
        ["quorate", "agent", "hold", "--config", AGENT_CONFIG, "--reason", reason, "--wait"];
    step(Action::Hold, Some(member), why, &words)
}

fn run_agent(member: Option<&MemberStatus>, why: &str) -> Step {
    step(Action::RunAgent, member, why, &["quorate", "agent", "run", "--config", AGENT_CONFIG])
}

fn not_recovered(Decision { number, .. }: &Decision) -> String {
    let show = shell::quorate("decision show").argument(number);
    format!("has lost quorum: decision {number} did not recover it (`{show}` gives the cause)")
}

impl<'a> Situation<'a> {
    fn recovery(&self, quorum_lost: bool, summary: &str, next: Vec<Step>) -> Recovery {
        let cluster = self.cluster.name.clone();
        let summary = format!("Cluster {cluster} {summary}");
        Recovery { cluster, quorum_lost, summary, survivors: Vec::new(), next }
    }

    /// Builds a step that talks to the coordinators as the caller.
    fn as_caller(
        &self,
        action: Action,
        member: Option<&MemberStatus>,
        why: &str,
        words: &[&str],
    ) -> Step {
        let mut words = words.to_vec();
        let proposes = [
            Action::Declare,
            Action::Rejoin,
            Action::Start,
            Action::Restart,
            Action::Failover,
            Action::Isolate,
        ];
        if self.names_cluster && proposes.contains(&action) {
            words.extend(["--cluster", &self.cluster.name]);
        }
        let attached =
            self.context.filter(|it| it.starts_with('-')).map(|it| format!("--context={it}"));
        match &attached {
            Some(flag) => words.push(flag),
            None => words.extend(self.context.into_iter().flat_map(|it| ["--context", it])),
        }
        step(action, member, why, &words)
    }

    /// Returns whether the survivor must keep running, because a member may lose its data at a restart.
    fn reseats(&self) -> bool {
        systems::declaration(&self.cluster.adapter).is_some_and(|system| system.reseats())
    }

    fn in_slot(&self) -> Option<&'a Decision> {
        self.cluster.action.as_ref()?.decision.as_ref()
    }

    /// Returns the decision that is bringing `member` back right now.
    fn joining(&self, member: &MemberStatus) -> Option<&'a Decision> {
        self.in_slot().filter(|one| is_readmission_of(&one.kind, &one.target, member))
    }

    fn is_enforcer(&self, member: &MemberStatus) -> bool {
        self.enforcers.iter().any(|it| it.as_str() == member.member)
    }

    /// Returns the members that count towards the quorum.
    fn voters(&self) -> Vec<&'a MemberStatus> {
        let members = self.cluster.members.iter().filter(|one| !self.is_enforcer(one));
        members
            .filter(|one| !one.removed && !is_tombstoned(one) && self.joining(one).is_none())
            .collect()
    }

    /// Returns the declaration that left the tombstones if its survivor never started alone.
    fn failed_declaration(&self) -> Option<&Decision> {
        let members = &self.cluster.members;
        self.declaration.as_ref().filter(|decision| {
            (decision.state() != DecisionState::Effective || decision.rollback)
                && !self.cluster.survivor.is_empty()
                && members.iter().filter(|member| !is_tombstoned(member)).count() < members.len()
        })
    }

    fn cause(&self) -> Option<Cause> {
        self.verdict?.cause.parse().ok()
    }

    /// Returns whether the verdict is an outage for lack of members; `None` if it does not tell. Only then
    /// does the advice judge that by itself.
    fn is_out(&self) -> Option<bool> {
        use Cause::{ColdStart, Electing, MemberMissing, NoWrites, PrimaryLost, QuorumLost};
        let is_any = |causes: &[Cause]| self.cause().is_some_and(|it| causes.contains(&it));
        let is_out = is_any(&[QuorumLost, ColdStart, PrimaryLost, NoWrites]);
        (is_out || self.verdict?.cause.is_empty() || is_any(&[MemberMissing, Electing]))
            .then_some(is_out)
    }

    /// Returns whether too few members answer. One that [`Self::is_stalled`] has enough.
    fn has_lost_quorum(&self) -> bool {
        let voters = self.voters();
        let failing = voters.iter().filter(|member| is_failing(member)).count();
        let lacks_majority = 2 * failing >= voters.len();
        // A BFT quorum is lost before the majority is.
        let lacks_quorum =
            self.cause() == Some(Cause::QuorumLost) && failing > 1 && !self.none_participates();
        let is_lost = match self.is_out() {
            Some(is_out) => is_out && (lacks_majority || lacks_quorum),
            None => lacks_majority && !self.serves_without_majority(),
        };
        self.failed_declaration().is_some()
            || self.needs_second_choice()
            || (voters.len() > 1 && is_lost)
    }

    fn has_signed_stop(&self, member: &MemberStatus) -> bool {
        self.facts.iter().any(|fact| {
            let is_of_member = matches!(fact.values.as_slice(), [of, _] if *of == member.member);
            fact.key == STOPPED_FACT && fact.fresh && fact.agent == member.agent && is_of_member
        })
    }

    /// Returns the declaration that is decided and has no outcome yet.
    fn declaring(&self) -> Option<&Decision> {
        let newest = self.declaration.as_ref().filter(|decision| {
            use DecisionState::{Certified, Decided, Executing};
            matches!(decision.state(), Decided | Certified | Executing)
        });
        newest.or(self.in_slot().filter(|one| one.kind == Kind::DeclareDead.as_str()))
    }

    fn declaration_under_way(&self) -> Option<Recovery> {
        let kind = Kind::DeclareDead.to_string();
        if let Some(decision) = self.declaring() {
            let state = if self.is_outlived(decision) {
                "was under way when the coordinators were recovered, and must end first"
            } else {
                "is recovering it"
            };
            let summary = format!("has lost quorum; decision {} {state}", decision.number);
            return Some(self.recovery(true, &summary, vec![self.follow(decision, None)]));
        }
        let proposals = self.proposals.iter().filter(|proposal| proposal.kind == kind);
        let next: Vec<Step> = proposals.flat_map(|proposal| self.votes(proposal, None)).collect();
        let is_lost = self.has_lost_quorum() || self.is_stalled();
        let state = if is_lost { "has lost quorum" } else { "has not lost quorum" };
        let what = if self.proposals.iter().any(is_start) { "start" } else { "declaration" };
        let summary = format!("{state}; a {what} is proposed");
        (!next.is_empty()).then(|| self.recovery(is_lost, &summary, next))
    }

    /// Returns whether `decision` is of an earlier incarnation, and so can no longer start.
    fn is_outlived(&self, decision: &Decision) -> bool {
        let token = decision.token.parse::<FencingToken>().ok();
        token.zip(self.incarnation).is_some_and(|(token, now)| token.incarnation < now)
    }

    /// Returns the steps that free the slot, if a stuck action holds it: nothing is decided before.
    fn free_slot(&self) -> Vec<Step> {
        let action = self.cluster.action.as_ref();
        let Some((action, decision)) = action.zip(self.in_slot()) else { return Vec::new() };
        let is_silent = |one: &MemberStatus| {
            action.awaited.contains(&one.agent) && one.agent_state() == AgentState::Silent
        };
        // Nothing cancels a decision of an earlier incarnation.
        let is_orphaned = self.is_outlived(decision) && self.cluster.members.iter().any(is_silent);
        if !action.stuck && !is_orphaned {
            return Vec::new();
        }
        let kind = Kind::Abandon.to_string();
        if let Some(open) = self.proposals.iter().find(|proposal| proposal.kind == kind) {
            return self.votes(open, None);
        }
        let number = format!("{}/{}", decision.cluster, decision.number);
        let held = format!("Decision {number} ({} {}) is stuck", decision.kind, decision.target);
        let members = self.cluster.members.iter();
        let lost: Vec<&MemberStatus> =
            members.filter(|one| action.awaited.contains(&one.agent) && !has_agent(one)).collect();
        if lost.is_empty() && !action.command.is_empty() {
            let why = format!("{held} and blocks the recovery. Have its executor report again:");
            let words = ["quorate", "action", "reissue", &number, "--wait"];
            return vec![self.as_caller(Action::Reissue, None, &why, &words)];
        }
        let why =
            format!("{held} and blocks the recovery. Make sure that its executor is off, then:");
        let words = ["quorate", "action", "abandon", &number, "--stopped", "powered-off"];
        let words = [&words[..], &["--reason", "executor lost"]].concat();
        vec![self.as_caller(Action::Abandon, lost.first().copied(), &why, &words)]
    }

    fn follow(&self, decision: &Decision, member: Option<&MemberStatus>) -> Step {
        let why = format!("Follow {} {} to its outcome:", decision.kind, decision.target);
        let number = format!("{}/{}", decision.cluster, decision.number);
        self.as_caller(
            Action::Wait,
            member,
            &why,
            &["quorate", "decision", "show", &number, "--wait"],
        )
    }

    /// Lists the operators' missing votes, then the command that shows what else is awaited.
    fn votes(&self, proposal: &Proposal, member: Option<&MemberStatus>) -> Vec<Step> {
        let (id, act) = (short(&proposal.id), format!("{} {}", proposal.kind, proposal.target));
        let tally = proposal.tally.clone().unwrap_or_default();
        let is_approved = proposal.state() == ProposalState::Approved;
        let why = if is_approved {
            format!("{act} is approved. Its veto window ends early if these operators approve too:")
        } else {
            let needed = tally.operators_need.saturating_sub(tally.operators_have);
            let needed = needed.max(tally.need.saturating_sub(tally.have));
            format!("{act} needs {needed} more of these votes:")
        };
        let operators = tally.missing.iter().filter(|one| one.role() == ValidatorRole::Operator);
        let mut steps: Vec<Step> = operators
            .map(|voter| {
                let name = last(&voter.name);
                let key = format!("{name}.pem");
                let is_context = self.contexts.iter().any(|context| context == name);
                let [flag, value] = if is_context { ["--context", name] } else { ["--key", &key] };
                let words = ["quorate", "vote", "approve", id, flag, value, "--wait"];
                step(Action::Vote, member, &why, &words)
            })
            .collect();
        if is_approved || steps.is_empty() {
            let why = format!("See what {act} is waiting for:");
            steps.push(self.as_caller(
                Action::Wait,
                member,
                &why,
                &["quorate", "proposal", "show", id],
            ));
        }
        steps
    }

    /// Returns the voters that could be the survivor, and the best of them.
    fn candidates(&self) -> (Vec<&'a MemberStatus>, Option<&'a MemberStatus>) {
        let mut usable = self.voters();
        usable.retain(|one| {
            has_agent(one) && !self.has_signed_stop(one) && !self.has_proof(one, None)
        });
        // Of equals, `max_by_key` returns the last: reversed, that is the first of the roster.
        let eligible = usable.iter().rev().copied().filter(|one| !self.is_outsider(one));
        let best = eligible.max_by_key(|one| {
            // The survivor of a reseat must be running; any other is read from its disk.
            (self.reseats() && is_up(one), self.merit(one), is_up(one))
        });
        (usable, best)
    }

    /// Returns the step that starts a stopped member, after a repair if its disk cannot be read.
    fn start_stopped(&self, member: &MemberStatus, best: Option<&MemberStatus>) -> Step {
        let name = &member.member;
        let Some(problem) = self.unreadable(member) else {
            return start(
                member,
                &format!("If the data of {name} is intact, start it on its host:"),
            );
        };
        let lead = best.filter(|best| self.is_ahead(member, best));
        let lead =
            lead.map_or_else(String::new, |best| format!("was ahead of {}, but ", best.member));
        let why = format!(
            "{name} {lead}cannot be the survivor now: {problem}\n\
             First try to repair it, and start it on its host:"
        );
        start(member, &why)
    }

    /// Returns the steps that release the held members which have readable data.
    fn releases(&self) -> Vec<Step> {
        let mut held = self.voters();
        held.retain(|one| {
            has_agent(one) && self.has_signed_stop(one) && self.has_readable_data(one)
        });
        let release = |one: &MemberStatus| {
            let why = format!(
                "{}{} is held, and can be read. To continue with it instead, run `quorate agent \
                 release --wait` on its host, then:",
                self.loss(one).map_or_else(String::new, |loss| loss + "\n"),
                one.member
            );
            start(one, &why)
        };
        held.into_iter().map(release).collect()
    }

    /// Returns the sentence that names the known loss if `survivor` goes on alone.
    fn loss(&self, survivor: &MemberStatus) -> Option<String> {
        let (name, behind) = (&survivor.member, self.behind(survivor));
        (behind > 0)
            .then(|| format!("{name} is at least {behind} revisions behind; they will be lost."))
    }

    /// Takes the starts of members with foreign data out of `next`, and says why.
    fn start_no_outsider(&self, next: &mut Vec<Step>) {
        for one in self.voters().into_iter().filter(|one| self.is_outsider(one)) {
            let name = &one.member;
            next.retain(|it| it.action != Action::StartMember || it.member.as_ref() != Some(name));
            if let Some(Step { why, .. }) = next.first_mut() {
                *why =
                    format!("{name} holds the data of another cluster, so do not start it.\n{why}");
            }
        }
    }

    fn lost_quorum(&self) -> Recovery {
        let voters = self.voters();
        let (usable, best) = self.candidates();
        let up = voters.iter().filter(|member| is_up(member)).count();
        let stopped: Vec<&MemberStatus> =
            usable.iter().copied().filter(|one| !is_up(one) && !self.is_outsider(one)).collect();
        let (summary, can_restart) = match self.failed_declaration() {
            Some(decision) => (not_recovered(decision), false),
            None => (
                format!("has lost quorum: {up} of {} members answer", voters.len()),
                !self.reseats() && 2 * (up + stopped.len()) > voters.len(),
            ),
        };
        let needs_repair = |one: &MemberStatus| {
            self.unreadable(one).is_some()
                && best.is_some_and(|best| best.member == one.member || self.is_ahead(one, best))
        };
        let starts = stopped.iter().filter(|one| can_restart || needs_repair(one));
        let mut next: Vec<Step> = starts.map(|one| self.start_stopped(one, best)).collect();
        if best.is_some_and(needs_repair) {
            next.extend(self.releases());
        }
        let is_alternative = can_restart || !next.is_empty();
        match best {
            Some(best) => next.extend(self.towards_declaration(best, is_alternative)),
            None => next.push(run_agent(
                None,
                "No member can be the survivor: each with the cluster's data is held or has no agent. If \
                 all of that data is gone, start an agent: `quorate data list` on its host prints how \
                 to restore a backup. Otherwise, on the host with the newest data, run \
                 `quorate agent release`, or start the agent:",
            )),
        }
        self.start_no_outsider(&mut next);
        let survivors = voters.iter().map(|member| self.survivor(member, best)).collect();
        Recovery { survivors, ..self.recovery(true, &summary, next) }
    }

    fn survivor(&self, member: &MemberStatus, best: Option<&MemberStatus>) -> Survivor {
        let health = match member.health() {
            _ if self.has_signed_stop(member) => "stopped",
            MemberState::Up => "up",
            MemberState::Down => "down",
            MemberState::Unreachable => "unreachable",
            MemberState::Unspecified | MemberState::Dead | MemberState::Fenced => "unknown",
        };
        Survivor {
            member: member.member.clone(),
            health,
            agent_live: has_agent(member),
            position: member.position.map(|position| position.to_string()),
            position_observed: member.position_observed,
            recommended: best.is_some_and(|best| best.member == member.member)
                && self.unreadable(member).is_none(),
        }
    }

    /// Asks for a signed stop of every other member whose agent can give one; then declares. That includes
    /// removed and tombstoned members, whose hosts may run.
    fn towards_declaration(&self, best: &MemberStatus, is_alternative: bool) -> Vec<Step> {
        // A new seat has a live agent and no running member, and must not be held.
        let is_seat = |one: &MemberStatus| self.reseats() && !is_up(one);
        let may_run =
            |one: &MemberStatus| !self.has_signed_stop(one) && !self.has_proof(one, Some(best));
        let others = self.cluster.members.iter().filter(|one| one.member != best.member);
        let others = others.filter(|one| has_agent(one) && may_run(one) && !is_seat(one));
        let lead = match (self.unreadable(best), is_alternative) {
            (Some(_), _) => "After the repair, to",
            (None, true) => "Otherwise, to",
            (None, false) => "To",
        };
        let mut holds: Vec<Step> = others
            .map(|one| {
                let why = format!(
                    "{lead} continue with {} alone, run this on the host of {}, then `quorate status`:",
                    best.member, one.member
                );
                hold(one, &why)
            })
            .collect();
        let Some(first) = holds.first_mut() else { return vec![self.declare(best)] };
        for caution in self.loss(best).into_iter().chain(self.still_being_read(best)) {
            first.why = format!("{caution}\n{}", first.why);
        }
        holds
    }

    fn missing_members(&self) -> Option<Recovery> {
        let is_joining = |one: &MemberStatus| self.joining(one).is_some();
        let members: Vec<&MemberStatus> =
            self.cluster.members.iter().filter(|one| !one.removed || is_joining(one)).collect();
        let missing: Vec<&MemberStatus> =
            members.iter().copied().filter(|one| is_missing(one) || is_joining(one)).collect();
        let mut idle = self.idle_members();
        idle.retain(|_| self.readings.serves() == Some(true));
        if missing.is_empty() && idle.is_empty() {
            return None;
        }
        if let [only] = self.voters().as_slice()
            && is_failing(only)
            && !self.reseats()
        {
            let why = format!("{} holds the only copy. Start it on its host:", only.member);
            let first =
                if has_agent(only) { start(only, &why) } else { run_agent(Some(only), &why) };
            let next = [first].into_iter().chain(self.give_up(only)).collect();
            return Some(self.recovery(true, "has lost quorum: its only member is down", next));
        }
        let summary = format!(
            "runs with {} of {} members; {}",
            members.len() - missing.len() - idle.len(),
            members.len(),
            absences(&missing, &idle)
        );
        let mut next: Vec<Step> = missing.iter().flat_map(|one| self.bring_back(one)).collect();
        next.extend(idle.iter().flat_map(|one| self.reconnect(one)));
        Some(self.recovery(false, &summary, next))
    }

    /// Returns the step that begins the replacement of a member's host, and of a coordinator on it.
    fn join_request(&self, member: &MemberStatus) -> Step {
        let why = "Without that folder, at another address, or if the host also ran a coordinator, \
                   give the new host its own keys instead. Run there:";
        let network = member.agent.rsplit_once("/agent/").map_or("NETWORK", |(network, _)| network);
        let cluster =
            if self.names_cluster { format!("{}/", self.cluster.name) } else { String::new() };
        let agent = format!("{cluster}{}=HOST:PORT", member.member);
        let mut words = vec!["quorate", "join", "request", "/etc/quorate", "--network", network];
        words.extend(["--agent", &agent]);
        // A recovery has removed the coordinators of the lost hosts.
        let is_shared = self.charter.as_ref().is_some_and(|charter| {
            let is_beside = member.agent.parse().is_ok_and(|name| charter.host_of(&name).is_some());
            is_beside || (charter.shares_hosts() && charter.coordinator.len() < 3)
        });
        words.extend(["--coordinator", "HOST"].into_iter().filter(|_| is_shared));
        step(Action::Join, Some(member), why, &words)
    }

    /// Returns the step for a member that hangs: a start does nothing while its process runs.
    fn restart(&self, member: &MemberStatus) -> Step {
        let (name, target) = (&member.member, format!("member:{}", member.member));
        let is_its_restart =
            |it: &&Proposal| it.kind == Kind::Restart.as_str() && it.target == target;
        if let Some(open) = self.proposals.iter().find(is_its_restart) {
            let why =
                format!("If {name} runs but does not answer, see what its restart is waiting for:");
            let words = ["quorate", "proposal", "show", short(&open.id)];
            return self.as_caller(Action::Wait, Some(member), &why, &words);
        }
        let why = format!("If {name} runs but does not answer, restart it:");
        let words = ["quorate", "restart", name, "--reason", "does not answer"];
        self.as_caller(Action::Restart, Some(member), &why, &words)
    }

    /// Returns the steps that start a member which does not answer, on its own data.
    fn start_again(&self, member: &MemberStatus) -> Vec<Step> {
        let name = &member.member;
        if self.has_signed_stop(member) {
            let why = format!(
                "{name} is held. If its data is intact, run `quorate agent release --wait` on its host, then:"
            );
            return vec![start(member, &why)];
        }
        let why = format!("If the data of {name} is intact, start it on its host:");
        vec![start(member, &why), self.restart(member)]
    }

    fn open_readmission(&self, member: &MemberStatus) -> Option<&Proposal> {
        self.proposals.iter().find(|one| is_readmission_of(&one.kind, &one.target, member))
    }

    fn bring_back(&self, member: &MemberStatus) -> Vec<Step> {
        let restarts = |one: &&Decision| {
            one.kind == Kind::Restart.to_string()
                && one.target.strip_prefix("member:") == Some(&member.member)
                && has_agent(member)
        };
        if let Some(decision) = self.joining(member).or(self.in_slot().filter(restarts)) {
            return vec![self.follow(decision, Some(member))];
        }
        let open = self.open_readmission(member);
        if let Some(open) = open.filter(|_| has_agent(member)) {
            return self.votes(open, Some(member));
        }
        if let Some(step) = self.follow_start(member).or_else(|| self.first_start(member)) {
            return vec![step];
        }
        let name = &member.member;
        let joins = systems::declaration(&self.cluster.adapter).is_some();
        let needs_rejoin =
            is_tombstoned(member) || self.reseats() || joins && self.is_foreign(member);
        let mut steps = Vec::new();
        if !has_agent(member) {
            let why = format!(
                "If the host of {name} is gone, install the folder agent-{name} from `quorate init` \
                 on a new host, and run there as an operator (on the old host, only the second line):"
            );
            let agent = last(&member.agent);
            let words = ["quorate", "agent", "enrol", agent, "--new-journal", AGENT_CONFIG];
            let words = [&words[..], &["--reason", "new host"]].concat();
            steps.push(self.as_caller(Action::Enrol, Some(member), &why, &words));
            steps.push(run_agent(Some(member), &why));
            steps.push(self.join_request(member));
        } else if !needs_rejoin {
            steps.extend(self.start_again(member));
        }
        if let Some(open) = open {
            steps.extend(self.votes(open, Some(member)));
            return steps;
        }
        // The probes lag behind a start or a rejoin.
        if has_agent(member) && !is_tombstoned(member) && self.is_read_participating(member) {
            let why = format!(
                "The agent of {name} reports that it participates, so keep its data, and look again:"
            );
            steps.push(self.as_caller(Action::Wait, None, &why, &["quorate", "status"]));
            return steps;
        }
        // A rejoin begins with an empty directory, and this one may hold the only good copy.
        let voters = self.voters();
        let has_majority = 2 * voters.iter().filter(|one| is_up(one)).count() > voters.len();
        if !has_majority && !self.serves_without_majority() {
            let why = "No majority is known to answer, so keep every data directory as it is. Start \
                       the silent agents, and look again:";
            steps.push(self.as_caller(Action::Wait, None, why, &["quorate", "status"]));
            return steps;
        }
        if self.none_participates() {
            let why = "No member participates right now, so keep every data directory as it is, and \
                       look again:";
            steps.push(self.as_caller(Action::Wait, None, why, &["quorate", "status"]));
            return steps;
        }
        // Without a joiner, a readmission only opens the gate. The next `status` then starts the member.
        if !joins && !is_tombstoned(member) {
            return steps;
        }
        if has_agent(member) && !is_tombstoned(member) && self.holds_more(member) {
            steps.push(self.keep_data(member));
            return steps;
        }
        let (kind, effect) = if joins { ("rejoin", "join") } else { ("readmit", "start again") };
        let why = if self.cluster.adapter == systems::file::NAME {
            format!(
                "Once the agent of {name} runs, let it {effect}. The agent keeps any old data in its \
                 forensic directory:"
            )
        } else {
            format!(
                "Once the agent of {name} runs and its data directory is empty (move old data \
                 aside), let it {effect}:"
            )
        };
        let target = format!("member:{name}");
        let words = ["quorate", "proposal", "create", kind, &target];
        let words = [&words[..], &["--reason", "back to full size", "--approve"]].concat();
        steps.push(self.as_caller(Action::Rejoin, Some(member), &why, &words));
        steps
    }
}

fn is_readmission_of(kind: &str, target: &str, member: &MemberStatus) -> bool {
    kind == Kind::Readmit.to_string() && target.strip_prefix("member:") == Some(&member.member)
}

#[cfg(test)]
mod tests;
