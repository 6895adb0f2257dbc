//! What a rejection means to whoever gets it: its stable reason, when to ask again, and the command
//! that would change the answer. Every table is exhaustive: a new variant has to say all three.

use quorate_attest::charter::Charter;
use quorate_attest::id::{ProposalId, RuleName};
use quorate_attest::log_time::LogTime;

use crate::ledger::BudgetKey;
use crate::proposal::OpenProposal;
use crate::rejection::{Lift, Rejection, RuleRefused};

impl Rejection {
    /// The stable reason, as clients match on it. Keep it in step with the table of the
    /// coordinator's errors.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NotFounded | Self::VersionNotInForce { .. } => "NO_QUORUM",
            Self::AlreadyFounded => "EXPECTATION_FAILED",
            Self::WrongOrigin { .. } => "WRONG_ORIGIN",
            Self::EpochMismatch { .. } | Self::CharterMismatch { .. } => "EPOCH_MISMATCH",
            Self::WrongProposal { .. } => "WRONG_PROPOSAL",
            Self::Malformed { .. } => "MALFORMED",
            Self::ExpiryOutOfRange { .. } => "EXPIRY_OUT_OF_RANGE",
            Self::UnknownTarget { .. } => "UNKNOWN_TARGET",
            Self::UnknownProposal { .. } => "UNKNOWN_PROPOSAL",
            Self::UnknownDecision { .. } | Self::SlotFree { .. } => "UNKNOWN_DECISION",
            Self::UnknownValidator { .. } => "UNKNOWN_VALIDATOR",
            Self::RoleNotAllowed { .. } => "ROLE_NOT_ALLOWED",
            Self::NotYours { .. } => "NOT_YOURS",
            Self::ProposalClosed { .. } | Self::Superseded { .. } => "PROPOSAL_CLOSED",
            Self::CallerLimited { .. } => "CALLER_LIMITED",
            Self::Overloaded { .. } => "OVERLOADED",
            Self::Equivocation { .. } => "EQUIVOCATION",
            Self::EvidenceRequired { .. } => "EVIDENCE_REQUIRED",
            Self::ReportConflict { .. } => "REPORT_CONFLICT",
            Self::JournalRolledBack { .. } => "JOURNAL_ROLLED_BACK",
            Self::StaleEvidence { .. } | Self::StaleObservation { .. } => "STALE_EVIDENCE",
            Self::StaleToken { .. } => "STALE_TOKEN",
            Self::SlotBusy { .. } => "SLOT_BUSY",
            Self::BreakerOpen { .. } => "BREAKER_OPEN",
            Self::DeclaredDead { .. } => "DECLARED_DEAD",
            Self::AlreadyDeclared { .. } => "ALREADY_DECLARED",
            Self::OutsideWindow { .. } => "OUTSIDE_WINDOW",
            Self::Rule(_) | Self::LeafRefused { .. } => "RULE_REFUSED",
            Self::BudgetExhausted { .. } => "BUDGET_EXHAUSTED",
            Self::Cooldown { .. } => "COOLDOWN",
            Self::RequestIdReused { .. } => "REQUEST_ID_REUSED",
        }
    }

    /// The named rule that refused, if one did.
    #[must_use]
    pub fn rule(&self) -> Option<&RuleName> {
        if let Self::Rule(refused) = self { Some(&refused.rule) } else { None }
    }

    /// The first time at which time alone makes the answer another one, if it ever does.
    #[must_use]
    pub fn next_allowed(&self) -> Option<LogTime> {
        match self {
            Self::CallerLimited { next_allowed, .. }
            | Self::Overloaded { next_allowed, .. }
            | Self::BudgetExhausted { next_allowed, .. }
            | Self::Cooldown { next_allowed, .. } => Some(*next_allowed),
            Self::BreakerOpen { next_allowed, .. } => *next_allowed,
            Self::Rule(refused) => refused.next_allowed,
            Self::OutsideWindow { now, not_before, .. } => {
                Some(*not_before).filter(|not_before| not_before > now)
            }
            Self::NotFounded
            | Self::AlreadyFounded
            | Self::VersionNotInForce { .. }
            | Self::WrongOrigin { .. }
            | Self::EpochMismatch { .. }
            | Self::CharterMismatch { .. }
            | Self::WrongProposal { .. }
            | Self::Malformed { .. }
            | Self::ExpiryOutOfRange { .. }
            | Self::UnknownTarget { .. }
            | Self::UnknownProposal { .. }
            | Self::UnknownDecision { .. }
            | Self::UnknownValidator { .. }
            | Self::RoleNotAllowed { .. }
            | Self::NotYours { .. }
            | Self::ProposalClosed { .. }
            | Self::Equivocation { .. }
            | Self::ReportConflict { .. }
            | Self::JournalRolledBack { .. }
            | Self::StaleEvidence { .. }
            | Self::StaleObservation { .. }
            | Self::StaleToken { .. }
            | Self::SlotBusy { .. }
            | Self::SlotFree { .. }
            | Self::DeclaredDead { .. }
            | Self::AlreadyDeclared { .. }
            | Self::Superseded { .. }
            | Self::EvidenceRequired { .. }
            | Self::RequestIdReused { .. }
            | Self::LeafRefused { .. } => None,
        }
    }

    /// Returns the command that lets the open `proposal` past this refusal.
    ///
    /// Under version 1 no override lifts a budget, and none is accepted once there are votes: the
    /// proposal then has to be withdrawn, opened again, and overridden before the first vote.
    #[must_use]
    pub fn remedy_for(&self, charter: &Charter, proposal: &OpenProposal) -> Option<String> {
        let id = proposal.id();
        if charter.is_v2() && matches!(self, Self::BudgetExhausted { .. }) {
            return Some(override_command("budget", id, 1));
        }
        let is_too_late = !charter.is_v2() && proposal.has_votes();
        self.remedy().filter(|remedy| !(is_too_late && remedy.starts_with("quorate override ")))
    }

    /// The command that would change the answer, as the person who may would type it.
    #[must_use]
    pub fn remedy(&self) -> Option<String> {
        match self {
            Self::Rule(refused) => refused.remedy(),
            Self::BreakerOpen { cluster, target, .. } => {
                Some(format!("quorate budget reset {target} --cluster {cluster} --reason WHY"))
            }
            Self::Cooldown { key, by, .. } => {
                let decision = match key {
                    BudgetKey::Class { cluster: Some(cluster), .. }
                    | BudgetKey::Target { cluster, .. } => format!("{cluster}/{}", by.number),
                    BudgetKey::Global | BudgetKey::Class { .. } => by.to_string(),
                };
                Some(format!("quorate decision ack {decision} --comment WHY"))
            }
            Self::JournalRolledBack { agent, instance, .. } => {
                Some(format!("quorate agent enrol {agent} --instance {instance} --reason WHY"))
            }
            Self::DeclaredDead { cluster, member, .. } => Some(format!(
                "quorate proposal create rejoin member:{member} --cluster {cluster} --reason WHY"
            )),
            // What to do with it depends on whether it is stuck, which this shows.
            Self::SlotBusy { cluster, .. } => {
                Some(format!("quorate action current --cluster {cluster}"))
            }
            Self::EvidenceRequired { incident, .. } => {
                Some(format!("quorate incident close {incident} --reason WHY"))
            }
            Self::UnknownProposal { .. } => Some("quorate proposal list".to_owned()),
            Self::UnknownDecision { cluster, .. } | Self::SlotFree { cluster } => {
                Some(format!("quorate decision list --cluster {cluster}"))
            }
            Self::UnknownTarget { .. }
            | Self::UnknownValidator { .. }
            | Self::EpochMismatch { .. }
            | Self::CharterMismatch { .. } => Some("quorate charter show".to_owned()),
            Self::NotFounded
            | Self::AlreadyFounded
            | Self::VersionNotInForce { .. }
            | Self::WrongOrigin { .. }
            | Self::WrongProposal { .. }
            | Self::Malformed { .. }
            | Self::ExpiryOutOfRange { .. }
            | Self::RoleNotAllowed { .. }
            | Self::NotYours { .. }
            | Self::ProposalClosed { .. }
            | Self::CallerLimited { .. }
            | Self::Overloaded { .. }
            | Self::Equivocation { .. }
            | Self::ReportConflict { .. }
            | Self::StaleEvidence { .. }
            | Self::StaleObservation { .. }
            | Self::StaleToken { .. }
            | Self::AlreadyDeclared { .. }
            | Self::OutsideWindow { .. }
            | Self::BudgetExhausted { .. }
            | Self::Superseded { .. }
            | Self::RequestIdReused { .. }
            | Self::LeafRefused { .. } => None,
        }
    }
}

/// Returns the command by which the first of `operators` signs an override; it names the next step.
fn override_command(rule: &str, proposal: ProposalId, operators: u32) -> String {
    let pass_on = if operators > 1 { " --print > override.note" } else { "" };
    format!("quorate override sign --rule {rule} --proposal {proposal} --reason WHY{pass_on}")
}

impl From<RuleRefused> for Rejection {
    fn from(refused: RuleRefused) -> Self {
        Self::Rule(Box::new(refused))
    }
}

impl RuleRefused {
    fn remedy(&self) -> Option<String> {
        let proposal = self.proposal?;
        match self.rule.as_str() {
            "stop-proven" => return Some(self.stop_or_attest()),
            "executor-silent" => {
                let who = self.fact("who").unwrap_or("the executor");
                return Some(format!(
                    "quorate agent run, on the host of {who}; if that host is lost, propose the \
                     action again with another --executor, or replace the host with `quorate \
                     proposal create rejoin member:{who}`"
                ));
            }
            "partition-not-death" if self.fact("seen_up_by").is_some() => {
                let who = self.fact("who").unwrap_or("the member");
                return Some(format!("quorate agent hold --reason WHY, on the old host of {who}"));
            }
            "left-alone" => {
                let target = self.fact("target").unwrap_or("TARGET");
                return Some(format!(
                    "quorate budget reset {target} --cluster {} --reason WHY",
                    self.cluster
                ));
            }
            "operators-first" => {
                return Some(format!("quorate proposal show {}", self.fact("proposal")?));
            }
            crate::preflight::RULE => {
                let (state, loss) = (self.fact("state"), self.fact("loss"));
                return Some(crate::preflight::remedy(proposal, state, loss));
            }
            "held" => {
                let who = self.fact("who").unwrap_or("its member");
                return Some(format!("quorate agent release, on the host of {who}"));
            }
            // They hold back only what no operator has approved.
            "storm" | "hold" if self.lifted_by != Lift::Nothing => {
                return Some(format!("quorate vote approve {proposal}"));
            }
            _ => {}
        }
        match self.lifted_by {
            Lift::Override(operators) => {
                Some(override_command(self.rule.as_str(), proposal, operators))
            }
            Lift::Acknowledgement => Some(format!("quorate decision ack {proposal} --comment WHY")),
            Lift::Nothing => None,
        }
    }

    fn fact(&self, wanted: &str) -> Option<&str> {
        self.facts.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    /// A stop is made on the member's own host; where nobody can, two operators attest.
    fn stop_or_attest(&self) -> String {
        let who = self.fact("who").unwrap_or("MEMBER");
        match self.fact("missing") {
            Some("stop") => format!("quorate agent hold --reason WHY, on the host of {who}"),
            _ => format!(
                "quorate proposal create declare-dead --cluster {} … --dead {who}=attest:HOW",
                self.cluster
            ),
        }
    }
}
