//! The caller's options as limits on every vote of a command, whoever has written the proposal.

use std::time::Duration;

use quorate_attest::mutant;
use quorate_attest::preflight::{ACCEPT_LOSS_PARAM, AcceptedLoss, Loss};
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::remediation::Class;
use quorate_attest::shell;
use quorate_proto::names::short;
use quorate_proto::pb::v1 as pb;

use super::intent::{parse_param, typed_param};
use crate::failure::Failure;

/// The conditions that a proposal must meet to get the caller's vote. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Limits {
    /// The most data that may be lost.
    pub accept_loss: Option<AcceptedLoss>,
    /// The parameters that the text must have.
    pub params: Vec<Param>,
    /// The longest time for which the action may last.
    pub ttl: Option<Duration>,
    /// The members whose hosts the caller says are off, and which therefore cannot be the survivor.
    pub off: Vec<String>,
}

/// Returns the most data that an approval of `proposal` lets its executors give up.
fn approved_loss(proposal: &Proposal, preflights: &[pb::Preflight]) -> AcceptedLoss {
    // An agent that could not fetch the positions states no loss either.
    let is_lossless = |preflight: &pb::Preflight| {
        preflight.loss.is_empty() && preflight.checks.iter().all(|check| check.name != "positions")
    };
    // A text that states no loss accepts an unknown one before rules version 5, or by `failover-loss`.
    let kind = proposal.kind;
    let is_open_ended = (kind.class() == Class::Irreversible || kind.touch().changes_data())
        && proposal.params(ACCEPT_LOSS_PARAM).next().is_none()
        && !(preflights.len() >= proposal.executor.len() && preflights.iter().all(is_lossless));
    if is_open_ended { AcceptedLoss::UpTo(Loss::UNKNOWN) } else { AcceptedLoss::of(proposal) }
}

impl Limits {
    /// Returns the limits of the `typed` values of `--param`.
    pub fn of_params(typed: &[String]) -> Result<Self, Failure> {
        let params = typed.iter().map(|typed| parse_param(typed)).collect::<Result<_, _>>()?;
        Ok(Self { params, ..Self::default() })
    }

    /// Describes each limit that `proposal` breaks.
    fn conflicts(&self, proposal: &Proposal, preflights: &[pb::Preflight]) -> Vec<String> {
        let mut found = Vec::new();
        let approved = approved_loss(proposal, preflights);
        let covers = |limit: &AcceptedLoss| match approved {
            AcceptedLoss::UpTo(loss) => limit.covers(loss),
            AcceptedLoss::Any => *limit == AcceptedLoss::Any,
        };
        if let Some(limit) = self.accept_loss.filter(|limit| !covers(limit))
            && !mutant::is("vote-above-own-loss")
        {
            found.push(format!("its accepted loss is {approved}, above --accept-loss {limit}"));
        }
        let lacking = self.params.iter().filter(|param| !proposal.param.contains(param));
        for param in lacking.filter(|_| !mutant::is("vote-without-own-param")) {
            found.push(format!("it lacks --param {}", typed_param(param)));
        }
        let lasts = proposal.ttl().map(|ttl| Duration::from_millis(ttl.get()));
        if let Some(limit) = self.ttl.filter(|limit| lasts.is_none_or(|lasts| lasts > *limit))
            && !mutant::is("vote-above-own-ttl")
        {
            found.push(format!("it lasts longer than --ttl {}", humantime::format_duration(limit)));
        }
        let survivor = proposal.single("survivor").map(|param| param.value.as_str());
        if let Some(member) = self.off.iter().find(|member| Some(member.as_str()) == survivor)
            && !mutant::is("vote-for-survivor-that-is-off")
        {
            found.push(format!("its survivor is {member}, whose host you say is off"));
        }
        found
    }

    /// Refuses a proposal that breaks a limit. The caller adds the way forward.
    pub fn check(&self, proposal: &Proposal, preflights: &[pb::Preflight]) -> Result<(), Failure> {
        let conflicts = self.conflicts(proposal, preflights);
        if conflicts.is_empty() {
            return Ok(());
        }
        let Proposal { kind, target, .. } = proposal;
        let conflicts = conflicts.join("; ");
        Err(Failure::usage(format!(
            "your options rule out a vote for {kind} {target}: {conflicts}"
        )))
    }

    /// Like [`Self::check`], with the way forward for a proposal that is open.
    pub(super) fn check_open(
        &self,
        proposal: &Proposal,
        preflights: &[pb::Preflight],
    ) -> Result<(), Failure> {
        self.check(proposal, preflights).map_err(|failure| {
            let id = proposal.id().to_string();
            let show = shell::quorate("proposal show").argument(short(&id));
            let veto =
                shell::quorate("proposal veto").argument(short(&id)).option("--reason", "WHY");
            failure.with("proposal", &id).help(format!(
                "read it with `{show}`. To approve it as it is, repeat this command without those \
                 options. To propose your own, run `{veto}`, and then repeat this command"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::remediation::Kind;
    use quorate_world::World;

    use super::*;

    fn proposal(kind: Kind, params: &[&str]) -> Proposal {
        let mut proposal = World::new().proposal(Kind::Restart, "member:n1", &["n1"], &[]);
        proposal.kind = kind;
        proposal.param = params.iter().map(|param| param.parse().unwrap()).collect();
        proposal
    }

    fn accepting(limit: &str) -> Limits {
        Limits { accept_loss: Some(limit.parse().unwrap()), ..Limits::default() }
    }

    #[test]
    fn a_text_may_accept_no_more_loss_than_the_caller() {
        for (limit, stated, is_allowed) in [
            ("0", "0", true),
            ("0", "unknown", false),
            ("73+unknown", "74+unknown", false),
            ("74+unknown", "74", true),
            ("74+unknown", "any", false),
            ("any", "any", true),
        ] {
            let text = proposal(Kind::DeclareDead, &[&format!("accept-loss {stated}")]);
            assert_eq!(accepting(limit).check(&text, &[]).is_ok(), is_allowed, "{limit}, {stated}");
        }
    }

    #[test]
    fn a_rejoin_counts_as_lossless_only_by_its_preflight() {
        let (rejoin, limits) = (proposal(Kind::Readmit, &[]), accepting("0"));
        let found = |loss: &str| [pb::Preflight { loss: loss.to_owned(), ..Default::default() }];
        assert!(limits.check(&rejoin, &found("")).is_ok());
        assert!(limits.check(&rejoin, &found("unknown")).is_err());
        assert!(limits.check(&rejoin, &[]).is_err());
        let mut unread = found("");
        unread[0]
            .checks
            .push(pb::PreflightCheck { name: "positions".to_owned(), ..Default::default() });
        assert!(limits.check(&rejoin, &unread).is_err());
    }

    #[test]
    fn a_failover_that_states_no_loss_may_still_have_an_unknown_one() {
        let failover = proposal(Kind::Failover, &[]);
        assert!(accepting("0").check(&failover, &[]).is_err());
        assert!(accepting("unknown").check(&failover, &[]).is_ok());
    }

    #[test]
    fn every_conflict_is_named() {
        let text = proposal(Kind::DeclareDead, &["bump 1", "same 1", "survivor n1"]);
        let mut limits = Limits::of_params(&["bump=2", "same=1"].map(String::from)).unwrap();
        limits.off = vec!["n1".to_owned()];
        let expected = ["it lacks --param bump=2", "its survivor is n1, whose host you say is off"];
        assert_eq!(limits.conflicts(&text, &[]), expected);
    }
}
