//! One-line descriptions of commands and results, for logs and golden scripts.

use std::fmt::{self, Display, Formatter};

use quorate_attest::quorum::TallyResult;

use crate::message::command::{Body, Command};
use crate::message::outcome::{Outcome, ProposalStatus, SlotChange};
use crate::message::rejection::{Lift, RuleRefused};
use crate::notify::Notify;

struct Signers<'a>(&'a [quorate_attest::note::SignatureLine]);

impl Display for Signers<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (i, line) in self.0.iter().enumerate() {
            let comma = if i == 0 { "" } else { "," };
            write!(f, "{comma}{}", line.name)?;
        }
        Ok(())
    }
}

impl Display for Command {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.time, self.body)
    }
}

impl Display for Body {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Found(signed) => write!(f, "found {}", signed.statement.origin),
            Self::Open(proposal) => write!(
                f,
                "open {} {} {} by {}: {}",
                proposal.cluster,
                proposal.kind,
                proposal.target,
                proposal.proposer,
                proposal.id()
            ),
            Self::Vote(signed) => write!(
                f,
                "vote {} {} by {}",
                signed.statement.verdict,
                signed.statement.proposal,
                Signers(&signed.lines)
            ),
            Self::Veto(signed) => {
                write!(f, "veto {} by {}", signed.statement.proposal, Signers(&signed.lines))
            }
            Self::Observe(signed) => {
                let observe = &signed.statement;
                write!(f, "observe {} #{}", observe.agent, observe.sequence)?;
                observe.fact.iter().try_for_each(|fact| write!(f, " [{fact}]"))
            }
            Self::Claim(signed) => {
                let claim = &signed.statement;
                let (cluster, number) = (&claim.cluster, claim.number);
                write!(f, "claim {cluster} {number} by {} #{}", claim.agent, claim.sequence)
            }
            Self::Report(signed) => {
                let report = &signed.statement;
                let (cluster, number, agent) = (&report.cluster, report.number, &report.agent);
                write!(
                    f,
                    "report {cluster} {number} by {agent}: {}, {}",
                    report.answer, report.effect
                )
            }
            Self::Override(signed) => {
                let statement = &signed.statement;
                let (rule, scope) = (&statement.rule, statement.scope);
                write!(f, "override {rule} for {scope} by {}", Signers(&signed.lines))
            }
            Self::Act(signed) => {
                let (act, subject) = (signed.statement.act, &signed.statement.subject);
                write!(f, "act {act} {subject} by {}", Signers(&signed.lines))
            }
            Self::Pause(signed) => {
                let (cluster, word) = (&signed.statement.cluster, signed.statement.automation);
                write!(f, "automation {cluster} {word} by {}", Signers(&signed.lines))
            }
            Self::Amend(signed) => {
                write!(f, "amend to epoch {} by {}", signed.statement.epoch, Signers(&signed.lines))
            }
            Self::Refuse(refusals) => {
                write!(f, "refuse, {} refusals:", refusals.len())?;
                let of = refusals.iter().map(|signed| (&signed.statement, &signed.lines));
                of.into_iter().try_for_each(|(s, l)| write!(f, " {} by {}", s.cause, Signers(l)))
            }
            Self::Continue { cluster, number } => write!(f, "continue {cluster} {number}"),
            Self::Support { coordinator, version } => {
                write!(f, "support {version} by coordinator {coordinator}")
            }
            Self::Tick => f.write_str("tick"),
            Self::Notify(Notify::Outbox(_)) => f.write_str("change the outbox"),
            Self::Notify(Notify::Alerts(alerts)) => write!(f, "{} alerts", alerts.len()),
            Self::Notify(Notify::Dismiss { draft, by }) => write!(f, "dismiss {draft} by {by}"),
            Self::Cancel { cluster, number } => write!(f, "cancel {cluster} {number}"),
            Self::Preflight(signed) => {
                write!(f, "preflight {} by {}", signed.statement.proposal, signed.statement.agent)
            }
            Self::Position(signed) => {
                write!(f, "position {} by {}", signed.statement.position, signed.statement.agent)
            }
        }
    }
}

impl Display for Outcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Chartered { epoch, index } => write!(f, "epoch {epoch} at leaf {index}"),
            Self::Opened { proposal, novelty, standing } => {
                write!(f, "opened{novelty} {proposal}: {standing}")
            }
            Self::Voted { novelty, standing, .. } => write!(f, "voted{novelty}: {standing}"),
            Self::Ended { ending, index, .. } => write!(f, "{ending} at leaf {index}"),
            Self::Observed { novelty } => write!(f, "observed{novelty}"),
            Self::Claimed { token, sequence, fresh: true, .. } => {
                write!(f, "claimed {token} #{sequence}")
            }
            Self::Claimed { token, sequence, fresh: false, by, .. } => {
                write!(f, "claimed again {token} #{sequence}, first by process {by}")
            }
            Self::Reported { token, novelty, index, slot } => {
                write!(f, "reported{novelty} {token}, ")?;
                match index {
                    Some(index) => write!(f, "leaf {index}, ")?,
                    None => f.write_str("no leaf, ")?,
                }
                f.write_str(match slot {
                    SlotChange::Held => "slot held",
                    SlotChange::Freed => "slot freed",
                    SlotChange::RollbackOrdered => "rollback ordered",
                })
            }
            Self::Recorded { index, novelty } => write!(f, "recorded{novelty} at leaf {index}"),
            Self::Refused { have, need, index, novelty } => {
                write!(f, "refused{novelty} {have}/{need}")?;
                match index {
                    Some(index) => write!(f, ", void at leaf {index}"),
                    None => Ok(()),
                }
            }
            Self::Continued { token, index } => write!(f, "continued as {token} at leaf {index}"),
            Self::Supported { version, novelty } => {
                write!(f, "supported{novelty}, {version} in force")
            }
            Self::Ticked => f.write_str("ticked"),
        }
    }
}

impl Display for ProposalStatus {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let tally = &self.tally;
        f.write_str(match tally.result {
            TallyResult::Pending => "pending",
            TallyResult::Won => "won",
            TallyResult::Lost => "lost",
        })?;
        write!(f, " {}/{}", tally.have, tally.need)?;
        if tally.operators_need > 0 {
            write!(f, ", operators {}/{}", tally.operators_have, tally.operators_need)?;
        }
        if let Some(number) = self.decision {
            return write!(f, ", decision {number}");
        }
        for rejection in &self.waiting_for {
            write!(f, "; waits for {rejection}")?;
        }
        Ok(())
    }
}

impl Display for RuleRefused {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "rule {}", self.rule)?;
        for fact in self.readable_facts() {
            write!(f, " {fact}")?;
        }
        match self.lifted_by {
            Lift::Override(1) => f.write_str(" (an operator may override)"),
            // No rule needs more than two operators, so a higher count is a quorum of parties.
            Lift::Override(parties @ 3..) => write!(f, " ({parties} parties may override)"),
            Lift::Override(operators) => write!(f, " ({operators} operators may override)"),
            Lift::Acknowledgement => f.write_str(" (an operator may acknowledge)"),
            Lift::Nothing => Ok(()),
        }?;
        match self.next_allowed {
            Some(next) => write!(f, "; next allowed {}", next.utc()),
            None => Ok(()),
        }
    }
}
