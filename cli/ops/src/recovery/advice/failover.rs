//! The advice for a cluster with one primary, which a standby replaces.

use std::path::Path;

use quorate_attest::id::MemberId;
use quorate_attest::reading::Role;
use quorate_attest::remediation::Kind;
use quorate_node::profile::SETUP_FILE;
use quorate_node::systems;
use quorate_proto::pb::v1::{ClusterStatus, MemberStatus};

use super::{Situation, absences, has_agent, is_failing, is_up, run_agent, step};
use crate::files::AGENT_CONFIG;
use crate::recovery::{Action, Recovery, Step};

/// The actions that change a member's part in the cluster.
const KINDS: [Kind; 4] =
    [Kind::Failover, Kind::ActivateRegion, Kind::IsolateMember, Kind::UnisolateMember];

/// Returns whether the system of `cluster` recovers by a failover.
pub(in crate::recovery) fn fails_over(cluster: &ClusterStatus) -> bool {
    let template = systems::profile(&cluster.adapter).and_then(|it| it.template.as_ref());
    template.is_some_and(|template| template.fails_over())
}

/// Returns the advice, unless no member is missing or idle. `isolated` has the targets of the isolations
/// in force, oldest first.
pub(in crate::recovery) fn advise(
    situation: &Situation<'_>,
    isolated: &[String],
) -> Option<Recovery> {
    let mut recovery = Replicas { situation, isolated }.advise()?;
    recovery.next.splice(0..0, situation.free_slot());
    Some(recovery)
}

fn target(member: &MemberStatus) -> String {
    format!("member:{}", member.member)
}

struct Replicas<'a> {
    situation: &'a Situation<'a>,
    isolated: &'a [String],
}

impl<'a> Replicas<'a> {
    fn members(&self) -> impl Iterator<Item = &'a MemberStatus> + use<'a> {
        let situation = self.situation;
        situation
            .cluster
            .members
            .iter()
            .filter(move |one| !one.removed && !situation.is_enforcer(one))
    }

    fn is_isolated(&self, member: &MemberStatus) -> bool {
        self.isolated.contains(&target(member))
    }

    /// Returns the role in the member's last reading.
    fn role(&self, member: &MemberStatus) -> Option<Role> {
        self.situation.note(member)?.reading.role
    }

    /// Returns the member that is the primary, or else the one that a failover has to replace.
    fn primary(&self) -> Option<&'a MemberStatus> {
        // A member that answers and has no reading, as under a released agent, may be the primary.
        let knows_roles = self.members().all(|one| !is_up(one) || self.role(one).is_some());
        let possible = self.members().filter(|one| match self.role(one) {
            Some(Role::Writer) => true,
            Some(Role::Follower) => false,
            // A primary that has lost its data has no role any more.
            Some(_) | None => knows_roles && !is_up(one),
        });
        possible.max_by_key(|one| {
            let isolation = self.isolated.iter().position(|it| *it == target(one));
            (isolation.is_none(), self.role(one).is_some(), is_up(one), isolation)
        })
    }

    fn advise(&self) -> Option<Recovery> {
        if self.situation.awaits_members() && !self.members().any(is_up) {
            return Some(self.situation.not_started());
        }
        let missing = self.members().filter(|one| is_failing(one) || self.is_isolated(one));
        let missing: Vec<&MemberStatus> = missing.collect();
        let mut idle = self.situation.idle_members();
        idle.retain(|one| self.role(one) == Some(Role::Follower) && !self.is_isolated(one));
        let primary = self.primary().filter(|_| !missing.is_empty() || !idle.is_empty())?;
        if missing.iter().any(|one| one.member == primary.member) {
            let state = if self.is_isolated(primary) { "is isolated" } else { "does not answer" };
            let summary = format!("takes no writes: its primary {} {state}", primary.member);
            return Some(self.situation.recovery(true, &summary, self.replace(primary)));
        }
        let count = self.members().count();
        let is_blocked = self.situation.readings.serves() == Some(false);
        let summary = format!(
            "runs with {} of {count} members{}; {}",
            count - missing.len() - idle.len(),
            if is_blocked { ", and takes no writes" } else { "" },
            absences(&missing, &idle)
        );
        let mut next: Vec<Step> =
            missing.iter().flat_map(|one| self.bring_back(one, primary)).collect();
        next.extend(idle.iter().flat_map(|one| self.reconnect(one, primary)));
        Some(self.situation.recovery(is_blocked, &summary, next))
    }

    /// Returns the steps that follow a decision or proposal of one of `kinds` about `member`.
    fn under_way(&self, member: &MemberStatus, kinds: &[Kind]) -> Option<Vec<Step>> {
        let is_about = |kind: &str, of: &str| {
            kinds.iter().any(|it| it.as_str() == kind)
                && (of == target(member) || of.starts_with("region:"))
        };
        let situation = self.situation;
        if let Some(decision) = situation.in_slot().filter(|it| is_about(&it.kind, &it.target)) {
            return Some(vec![situation.follow(decision, Some(member))]);
        }
        let open = situation.proposals.iter().find(|it| is_about(&it.kind, &it.target))?;
        Some(situation.votes(open, Some(member)))
    }

    /// Returns the steps that start a member which is not isolated.
    fn revive(&self, member: &MemberStatus) -> Vec<Step> {
        let name = &member.member;
        if !has_agent(member) {
            let why = format!("If the host of {name} can come back, start it, and there:");
            return vec![run_agent(Some(member), &why)];
        }
        let first = self.situation.first_start(member);
        first.map_or_else(|| self.situation.start_again(member), |step| vec![step])
    }

    /// Returns the steps for a standby that answers, but does not follow `primary`.
    fn reconnect(&self, member: &MemberStatus, primary: &MemberStatus) -> Vec<Step> {
        let (situation, name) = (self.situation, &member.member);
        if let Some(decision) = situation.in_slot() {
            return vec![situation.follow(decision, Some(member))];
        }
        let wait = format!(
            "{name} answers, but does not follow {}. Its alarm names the cause. Wait if it replays its \
             log; otherwise repair that, and look again:",
            primary.member
        );
        let restart = if situation.holds_more(member) {
            format!(
                "{name} holds data that {} lacks, so keep its data directory. To restart it:",
                primary.member
            )
        } else {
            format!(
                "If {name} needs a new copy, stop it with `quorate agent hold` on its host, and \
                 `quorate status` prints the next step. To restart it instead:"
            )
        };
        vec![situation.look_again(member, &wait), situation.restart_idle(member, &restart)]
    }

    fn propose(&self, action: Action, kind: Kind, member: &MemberStatus, why: &str) -> Step {
        let target = target(member);
        let words =
            ["quorate", "proposal", "create", kind.as_str(), &target, "--param", "gate=closed"];
        let words = [&words[..], &["--reason", "primary lost", "--approve"]].concat();
        self.situation.as_caller(action, Some(member), why, &words)
    }

    /// Returns the steps that bring `primary` back, or else promote a standby.
    fn replace(&self, primary: &MemberStatus) -> Vec<Step> {
        if let Some(decision) = self.situation.in_slot().filter(|it| it.target == target(primary)) {
            return vec![self.situation.follow(decision, Some(primary))];
        }
        let others =
            self.members().filter(|one| one.member != primary.member && !self.is_isolated(one));
        let (silent, standbys): (Vec<&MemberStatus>, Vec<_>) =
            others.partition(|one| is_failing(one));
        let stopped = [primary].into_iter().filter(|one| !self.is_isolated(one));
        let mut steps: Vec<Step> =
            stopped.chain(silent.iter().copied()).flat_map(|one| self.revive(one)).collect();
        if standbys.is_empty() {
            return steps;
        }
        let name = &primary.member;
        for standby in &silent {
            let why = format!(
                "No standby is promoted while {0} is silent. If neither it nor {name} can come back, give \
                 up the writes that only they hold. Synchronous commits then need another standby:",
                standby.member
            );
            let isolate =
                || vec![self.propose(Action::Isolate, Kind::IsolateMember, standby, &why)];
            steps.extend(self.under_way(standby, &KINDS).unwrap_or_else(isolate));
        }
        if silent.is_empty() {
            let why = format!(
                "To fence {name} and promote the best standby, unless the agents do so by themselves:"
            );
            let promote = || vec![self.propose(Action::Failover, Kind::Failover, primary, &why)];
            steps.extend(self.under_way(primary, &KINDS).unwrap_or_else(promote));
        }
        steps
    }

    /// Returns the steps that make `member` a standby of `primary`. The command that ends an isolation is
    /// shown with that isolation.
    fn bring_back(&self, member: &MemberStatus, primary: &MemberStatus) -> Vec<Step> {
        let (name, is_isolated) = (&member.member, self.is_isolated(member));
        // An isolation that is in force has been dealt with, whatever else is proposed.
        let kinds = if is_isolated { &[Kind::UnisolateMember][..] } else { &[Kind::IsolateMember] };
        let in_slot = self.situation.in_slot().filter(|it| it.target == target(member));
        if let Some(decision) = in_slot {
            return vec![self.situation.follow(decision, Some(member))];
        }
        if !has_agent(member) {
            let why = "If it is gone, give a new host its own keys. Run there:".to_owned();
            let mut steps = self.revive(member);
            steps.push(Step { why, ..self.situation.join_request(member) });
            return steps;
        }
        if let Some(steps) = self.under_way(member, kinds) {
            return steps;
        }
        let mut steps = if is_isolated { Vec::new() } else { self.revive(member) };
        let then = if is_isolated {
            "end its isolation"
        } else if self.situation.has_signed_stop(member) {
            "release and start it"
        } else {
            "start it"
        };
        let why = format!(
            "If the data of {name} is lost or damaged, move it aside and copy that of {}, by your own \
             means or on the host of {name} with this script. Then {then}:",
            primary.member,
        );
        let script = Path::new(AGENT_CONFIG).with_file_name(SETUP_FILE).display().to_string();
        // The script knows only the addresses of the time at which it was written.
        let moved = self.situation.charter.as_ref().and_then(|charter| {
            let mut all = charter.member_addresses(&self.situation.cluster.name.parse().ok()?);
            Some(all.remove(&primary.member.parse::<MemberId>().ok()?)?.client)
        });
        let words: Vec<&str> =
            ["sh", &script, "standby"].into_iter().chain(moved.as_deref()).collect();
        steps.push(step(Action::Copy, Some(member), &why, &words));
        steps
    }
}
