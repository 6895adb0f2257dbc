//! The reason code, retry time and remedy of each rejection. The matches are exhaustive, so a new
//! variant must define all three.

use quorate_attest::history::LeafRefused;
use quorate_attest::id::{ClusterId, ProposalId, RuleName, Sentence};
use quorate_attest::log_time::LogTime;
use quorate_attest::shell;

use crate::message::budget_key::BudgetKey;
use crate::message::rejection::{CLOSING_RULE, Lift, PREFLIGHT_RULE, Rejection, RuleRefused};

impl Rejection {
    /// Returns the stable reason code. Clients get it as the error's reason.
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
            Self::Rule(_) | Self::LeafRefused { .. } | Self::UpgradePending { .. } => {
                "RULE_REFUSED"
            }
            Self::BudgetExhausted { .. } => "BUDGET_EXHAUSTED",
            Self::Cooldown { .. } => "COOLDOWN",
            Self::RequestIdReused { .. } => "REQUEST_ID_REUSED",
        }
    }

    /// Returns the named rule that refused, if one did.
    #[must_use]
    pub fn rule(&self) -> Option<&RuleName> {
        if let Self::Rule(refused) = self { Some(&refused.rule) } else { None }
    }

    /// Returns when the rejection ends by itself, if it does.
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
            | Self::LeafRefused { .. }
            | Self::UpgradePending { .. } => None,
        }
    }

    /// Returns the command that would lift the rejection.
    #[must_use]
    pub fn remedy(&self) -> Option<String> {
        let command = match self {
            Self::Rule(refused) => return refused.remedy().map(Remedy::into_text),
            Self::BreakerOpen { cluster, target, .. } => reset_command(target.as_str(), cluster),
            Self::Cooldown { key, by, .. } => ack_command(match key {
                BudgetKey::Class { cluster: Some(cluster), .. }
                | BudgetKey::Target { cluster, .. } => format!("{cluster}/{}", by.number),
                BudgetKey::Global | BudgetKey::Class { .. } => by.to_string(),
            }),
            Self::JournalRolledBack { agent, instance, .. } => shell::quorate("agent enrol")
                .argument(agent)
                .option("--instance", instance)
                .option("--reason", "WHY"),
            // A rejoin empties the member's disk, which is right only while its cluster serves.
            Self::DeclaredDead { .. } => shell::quorate("status"),
            // It shows why the holder has not ended, and the next command if it is stuck.
            Self::SlotBusy { .. } => shell::quorate("status"),
            Self::EvidenceRequired { incident, .. } => {
                shell::quorate("incident close").argument(incident).option("--reason", "WHY")
            }
            Self::UpgradePending { .. } => shell::quorate("upgrade"),
            Self::UnknownProposal { .. } => shell::quorate("proposal list"),
            Self::UnknownDecision { cluster, .. } | Self::SlotFree { cluster } => {
                shell::quorate("decision list").option("--cluster", cluster)
            }
            Self::UnknownTarget { .. }
            | Self::UnknownValidator { .. }
            | Self::EpochMismatch { .. }
            | Self::CharterMismatch { .. } => shell::quorate("charter show"),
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
            | Self::LeafRefused { .. } => return None,
        };
        Some(command.into())
    }

    /// Returns whether [`Self::remedy`] is the command that overrides a rule.
    #[must_use]
    pub fn suggests_override(&self) -> bool {
        matches!(self, Self::Rule(refused) if matches!(refused.remedy(), Some(Remedy::Override(_))))
    }

    /// Returns whether the remedy is a sentence, which no shell can run.
    #[must_use]
    pub fn suggests_advice(&self) -> bool {
        matches!(self, Self::Rule(refused) if matches!(refused.remedy(), Some(Remedy::Advice(_))))
    }
}

/// The next step after a rule's refusal.
enum Remedy {
    /// The command that overrides the rule.
    Override(String),
    /// Any other command that runs as it stands.
    Command(String),
    /// A sentence.
    Advice(String),
}

impl From<shell::Command> for Remedy {
    fn from(command: shell::Command) -> Self {
        Self::Command(command.into())
    }
}

impl Remedy {
    fn into_text(self) -> String {
        let (Self::Override(text) | Self::Command(text) | Self::Advice(text)) = self;
        text
    }
}

fn reset_command(target: &str, cluster: &ClusterId) -> shell::Command {
    let reset = shell::quorate("budget reset").argument(target);
    reset.option("--cluster", cluster).option("--reason", "WHY")
}

pub(crate) fn ack_command(subject: impl std::fmt::Display) -> shell::Command {
    shell::quorate("decision ack").argument(subject).option("--comment", "WHY")
}

fn rejoin_command(member: &str) -> shell::Command {
    shell::quorate("proposal create rejoin").argument(format_args!("member:{member}"))
}

/// Returns the command by which the first of `operators` signs an override; it names the next step.
pub(crate) fn override_command(rule: &str, proposal: ProposalId, operators: u32) -> String {
    let sign = shell::quorate("override sign").option("--rule", rule);
    let sign = sign.option("--proposal", proposal).option("--reason", "WHY");
    if operators > 1 { sign.flag("--share").into() } else { sign.into() }
}

impl From<RuleRefused> for Rejection {
    fn from(refused: RuleRefused) -> Self {
        Self::Rule(Box::new(refused))
    }
}

impl From<LeafRefused> for Rejection {
    fn from(refused: LeafRefused) -> Self {
        // The name of the variant is stable enough to search for; the sentence has the facts.
        let debug = format!("{refused:?}");
        let rule = debug.split([' ', '(', '{']).next().unwrap_or_default().to_owned();
        Self::LeafRefused { rule, why: refused.to_string() }
    }
}

impl RuleRefused {
    /// Returns the facts as `name=value` for a message. A pause's reason is decoded, and shortened
    /// if it is longer than a sentence.
    #[must_use]
    pub fn readable_facts(&self) -> Vec<String> {
        let readable = |(name, value): &(String, String)| {
            let Some(reason) = Sentence::parse_reason(value).ok().filter(|_| name == "reason")
            else {
                return format!("{name}={value}");
            };
            let mut text = reason.to_text();
            if text.len() > Sentence::BYTES_MAX {
                text.truncate(text.floor_char_boundary(Sentence::BYTES_MAX));
                text.push_str("... (see `quorate status` for the rest)");
            }
            format!("{name}={text}")
        };
        self.facts.iter().map(readable).collect()
    }

    fn arm_or_attest(&self) -> Option<String> {
        if let Some(who) = self.fact("unarmed") {
            return Some(format!(
                "quorate system arm --config /etc/quorate/agent/agent.toml, as root on the host of \
                 {who}; in an outage, add --no-restart"
            ));
        }
        let who = self.fact("unattested")?;
        Some(format!(
            "make sure that {who} stays off until its host is armed or its data is wiped, and \
             propose it again with --param 'ungated={who} attest:off-until-armed'"
        ))
    }

    fn remedy(&self) -> Option<Remedy> {
        if self.rule.as_str() == CLOSING_RULE {
            let close = shell::quorate("incident close").argument(self.fact("incident")?);
            let close = close.option("--cluster", &self.cluster).option("--reason", "WHY");
            let open = self.fact("open")?.split(',');
            return Some(open.fold(close, |close, check| close.option("--sign-off", check)).into());
        }
        if let Some(hosts) = self.fact("hosts").filter(|_| self.rule.as_str() == "former-hosts") {
            let option = |host| format!("--param 'former={host} attest:powered-off'");
            let options = hosts.split(',').map(option).collect::<Vec<_>>().join(" ");
            return Some(Remedy::Advice(format!(
                "make sure that these replaced hosts are off, and propose it again with {options}"
            )));
        }
        let proposal = self.proposal?;
        let remedy = match self.rule.as_str() {
            "cluster-start" => {
                shell::quorate("system start").option("--cluster", &self.cluster).into()
            }
            "peer-minimum" => Remedy::Advice(self.more_peers(proposal)?),
            "watched" => Remedy::Advice(self.arm_or_attest()?),
            "stop-proven" => Remedy::Advice(self.stop_or_attest()),
            "executor-silent" => {
                let who = self.fact("who").unwrap_or("the executor");
                Remedy::Advice(format!(
                    "on the host of {who}, run `systemctl start quorate-agent` (without systemd, \
                     `quorate agent run`); if it runs, `quorate doctor` checks its clock; \
                     if that host is lost, propose the action again with another \
                     --executor, or replace the host with `{}`",
                    rejoin_command(who)
                ))
            }
            "partition-not-death" if self.fact("seen_up_by").is_some() => {
                let who = self.fact("who").unwrap_or("the member");
                Remedy::Advice(format!("quorate agent hold --reason WHY, on the old host of {who}"))
            }
            "partition-not-death" if self.fact("left_out_by").is_some() => {
                let agent = self.fact("left_out_by").unwrap_or("the agent");
                Remedy::Advice(format!(
                    "replace the program of {agent} with this release, and restart it"
                ))
            }
            "partition-not-death" if let Some(who) = self.fact("missing").and(self.fact("who")) => {
                Remedy::Advice(format!(
                    "start the agent of {who}; if that host is lost, a new proposal must list it as \
                     dead, which `quorate declare-dead` and `quorate data restore` do when repeated"
                ))
            }
            "left-alone" => {
                let target = self.fact("target").unwrap_or("TARGET");
                let propose = |kind| {
                    let create = shell::quorate("proposal create").argument(kind).argument(target);
                    create.option("--cluster", &self.cluster).option("--reason", "WHY").into()
                };
                match self.fact("after") {
                    Some("ban-peer") => propose("unban-peer"),
                    Some("isolate-member") => propose("unisolate-member"),
                    Some("halt") => Remedy::Advice(
                        "quorate proposal create resume, on what was halted".to_owned(),
                    ),
                    Some("hold") => {
                        Remedy::Advice(format!("quorate agent release, on the host of {target}"))
                    }
                    _ => reset_command(target, &self.cluster).into(),
                }
            }
            "settlement" => shell::quorate("recover settle").into(),
            "planned" | "back-off" => shell::quorate("vote approve").argument(proposal).into(),
            "starting" => {
                let restart = shell::quorate("restart").argument(self.fact("who")?);
                let restart = restart.option("--cluster", &self.cluster).option("--reason", "WHY");
                Remedy::Advice(format!("wait until its start_ms has passed, or run `{restart}`"))
            }
            "rejected-by-operators" => shell::quorate("proposal show").argument(proposal).into(),
            "operators-first" => {
                shell::quorate("proposal show").argument(self.fact("proposal")?).into()
            }
            PREFLIGHT_RULE => {
                let (state, loss) = (self.fact("state"), self.fact("loss"));
                Remedy::Advice(preflight_remedy(proposal, state, loss))
            }
            "held" => {
                let who = self.fact("who").unwrap_or("its member");
                Remedy::Advice(format!("quorate agent release, on the host of {who}"))
            }
            // These block only proposals that no operator has approved.
            "storm" | "hold" if self.lifted_by != Lift::Nothing => {
                shell::quorate("vote approve").argument(proposal).into()
            }
            rule => match self.lifted_by {
                Lift::Override(operators) => {
                    Remedy::Override(override_command(rule, proposal, operators))
                }
                Lift::Acknowledgement => ack_command(proposal).into(),
                Lift::Nothing => return None,
            },
        };
        Some(remedy)
    }

    fn fact(&self, wanted: &str) -> Option<&str> {
        self.facts.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    /// Suggests a lower minimum of peers, more peers, or the override.
    fn more_peers(&self, proposal: ProposalId) -> Option<String> {
        let (setting, members) = (self.fact("setting")?, self.fact("members")?);
        let restart = shell::quorate("restart").argument(members);
        let restart = restart.option("--cluster", &self.cluster).option("--reason", "WHY");
        Some(format!(
            "connect {members} to more peers, or set their {setting} to {} and run `{restart}`; to \
             accept that a restarted node stays out of consensus during the ban, run `{}`",
            self.fact("peers_after")?,
            override_command(self.rule.as_str(), proposal, 1)
        ))
    }

    /// Suggests a hold on the member's host or, failing that, an attestation by two operators.
    fn stop_or_attest(&self) -> String {
        let who = self.fact("who").unwrap_or("MEMBER");
        match self.fact("missing") {
            Some("stop") => format!("quorate agent hold --reason WHY, on the host of {who}"),
            _ => format!(
                "{} … {}",
                shell::quorate("proposal create declare-dead").option("--cluster", &self.cluster),
                shell::command(["--dead", &format!("{who}=attest:HOW")])
            ),
        }
    }
}

/// Returns the next step for a refusal of the preflight rule.
fn preflight_remedy(proposal: ProposalId, state: Option<&str>, loss: Option<&str>) -> String {
    match (state, loss) {
        (_, Some(loss)) => format!(
            "{}; then create it again with another survivor, or with {}",
            shell::quorate("proposal withdraw")
                .argument(proposal)
                .option("--reason", "larger loss"),
            shell::command(["--accept-loss", loss])
        ),
        (Some("pending"), None) => {
            "wait for the executor's agent; if `quorate status` shows it silent, start it"
                .to_owned()
        }
        (_, None) => "fix the cause, and the agent repeats its preflight".to_owned(),
    }
}
