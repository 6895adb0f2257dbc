//! Applies operator statements that become leaves unchanged: overrides, acts and pauses.

use std::collections::BTreeSet;

use quorate_attest::id::{Digest, KeyName, Origin};
use quorate_attest::key::VerifierKey;
use quorate_attest::leaf::{Leaf, Void, VoidCause};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::mutant;
use quorate_attest::number::{Epoch, LeafIndex};
use quorate_attest::offline_start::PERMIT_OPERATORS;
use quorate_attest::operator_statement::{Act, Automation, OVERRIDE_MAX, Override, Pause, Subject};
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;

use crate::message::outcome::{Novelty, Outcome};
use crate::message::rejection::{Rejection, RuleRefused};
use crate::proposal::{OPEN_FOR_MAX, OpenProposal};
use crate::rule;
use crate::step::Step;

/// The most statements whose repetition gets the first answer under version 2. The log refuses a
/// repetition of the others.
const RECORDED_MAX: usize = 16_384;

/// The fields common to all operator statements.
struct Envelope<'s> {
    origin: &'s Origin,
    epoch: Epoch,
    expires: LogTime,
    /// The latest expiry allowed, from now.
    lasts: Span,
    /// Distinct operators, or parties, needed.
    need: u32,
}

impl Step<'_> {
    /// Lifts one rule for one proposal. No vote cast before it counts: under version 2 a proposal with
    /// votes is superseded, under version 1 the override is refused.
    pub(crate) fn record_override(
        &mut self,
        signed: Signed<Override>,
    ) -> Result<Outcome, Rejection> {
        let statement = &signed.statement;
        if let Some(index) = self.recorded(&signed) {
            return Ok(Outcome::Recorded { index, novelty: Novelty::Repeated });
        }
        if self.ledger().is_ok_and(|ledger| ledger.history().is_permit(statement)) {
            return self.record_permit(signed);
        }
        let Some(need) = Override::operators_needed(&statement.rule) else {
            return Err(no_override(statement, "override", "there is none for this rule"));
        };
        let is_v2 = self.state.is_v2();
        let overridable = rule::overridable(self.ledger().is_ok_and(|it| it.charter().is_v3()));
        if is_v2 && !overridable.contains(statement.rule.as_str()) {
            let names = Vec::from_iter(overridable).join(", ");
            let why = format!("there is none for this rule, only for {names}");
            return Err(no_override(statement, "override", &why));
        }
        let envelope = Envelope {
            origin: &statement.origin,
            epoch: statement.epoch,
            expires: statement.expires,
            lasts: OVERRIDE_MAX,
            need: self.charter()?.operators_needed(need),
        };
        self.check_envelope(&signed, &envelope)?;
        let (digest, expires) = (statement.digest(), statement.expires);
        let voted = self.state.open.get(&statement.scope).filter(|open| open.has_votes());
        let Some(voted) = voted.filter(|_| !mutant::is("override-keeps-the-votes")) else {
            return self.record(digest, expires, Leaf::Override(signed));
        };
        if !is_v2 {
            return Err(no_override(statement, "votes", "it must come before the first of them"));
        }
        let successor = statement.successor(voted.proposal()).map_err(|_| {
            let why = "the proposal has no room to name the override; open one with less evidence";
            no_override(statement, "evidence", why)
        })?;
        // It keeps the opening time, so that waits and signs of life count as before.
        let successor = OpenProposal::new(successor, voted.opened(), voted.order, voted.need);
        let (superseded, id) = (statement.scope, successor.id());
        if self.state.open.contains_key(&id) || self.ledger()?.history().ended(&id).is_some() {
            let why = "its successor was opened before; sign a new override";
            return Err(no_override(statement, "successor", why));
        }
        let outcome = self.record(digest, expires, Leaf::Override(signed))?;
        self.end(superseded, VoidCause::Superseded, &Void::superseding_detail(digest, id), None)?;
        self.state.open.insert(id, successor.into());
        Ok(outcome)
    }

    /// Records an emergency permit that a gate has used, however long ago and in whichever epoch.
    fn record_permit(&mut self, signed: Signed<Override>) -> Result<Outcome, Rejection> {
        let statement = &signed.statement;
        let envelope = Envelope {
            origin: &statement.origin,
            epoch: statement.epoch.max(self.charter()?.epoch),
            expires: self.now(),
            lasts: Span::ZERO,
            need: self.charter()?.operators_needed(PERMIT_OPERATORS),
        };
        self.check_envelope(&signed, &envelope)?;
        let (digest, expires) = (statement.digest(), statement.expires);
        self.record(digest, expires, Leaf::Override(signed))
    }

    pub(crate) fn record_act(&mut self, signed: Signed<Act>) -> Result<Outcome, Rejection> {
        if let Some(index) = self.recorded(&signed) {
            return Ok(Outcome::Recorded { index, novelty: Novelty::Repeated });
        }
        let (statement, charter) = (&signed.statement, self.charter()?);
        let signers = signed.lines.iter().filter_map(|line| charter.operator_of_line(line));
        let envelope = Envelope {
            origin: &statement.origin,
            epoch: statement.epoch,
            expires: statement.expires,
            lasts: OPEN_FOR_MAX,
            need: statement.operators_needed(charter, signers.map(VerifierKey::name)),
        };
        self.check_envelope(&signed, &envelope)?;
        check_evidence(statement)?;
        self.check_closing(statement)?;
        let (digest, expires) = (statement.digest(), statement.expires);
        let subject = statement.subject();
        let outcome = self.record(digest, expires, Leaf::Act(signed))?;
        if let Some(Subject::Journal { agent, instance }) = subject {
            // A new journal counts its observations anew.
            self.state.claims.enrol(&agent, instance);
            self.state.observations.forget(&agent, self.state.time);
        }
        Ok(outcome)
    }

    /// Records a pause, or its end.
    pub(crate) fn record_pause(&mut self, signed: Signed<Pause>) -> Result<Outcome, Rejection> {
        if let Some(index) = self.recorded(&signed) {
            return Ok(Outcome::Recorded { index, novelty: Novelty::Repeated });
        }
        let statement = &signed.statement;
        let envelope = Envelope {
            origin: &statement.origin,
            epoch: statement.epoch,
            expires: statement.expires,
            lasts: OPEN_FOR_MAX,
            need: 1,
        };
        self.check_envelope(&signed, &envelope)?;
        self.check_lifts(&signed)?;
        let (digest, expires) = (statement.digest(), statement.expires);
        let outcome = self.record(digest, expires, Leaf::Pause(signed))?;
        self.state.note_pause(digest);
        Ok(outcome)
    }

    /// Rejects a resume that would lift no pause, naming the pauses' holders.
    fn check_lifts(&self, signed: &Signed<Pause>) -> Result<(), Rejection> {
        let history = self.ledger()?.history();
        let holders: Vec<&KeyName> =
            history.pause_holders(&signed.statement.cluster, self.now()).collect();
        let (charter, signers) = (history.charter(), self.operators(signed)?);
        let is_own = |holder: &&KeyName| {
            let is_partner =
                |it: &&KeyName| charter.has_parties() && charter.is_same_party(it, holder);
            signers.contains(holder) || signers.iter().any(is_partner)
        };
        if signed.statement.automation == Automation::Paused
            || holders.is_empty()
            || holders.iter().any(is_own)
            || charter.has_enough_operators(signers.iter().copied(), 2)
        {
            return Ok(());
        }
        let together = if charter.has_parties() {
            format!("{} parties", charter.party_quorum())
        } else {
            "two operators".to_owned()
        };
        let holders: Vec<&str> = holders.iter().map(|name| name.as_str()).collect();
        Err(Rejection::RoleNotAllowed {
            name: signers.first().map_or_else(String::new, ToString::to_string),
            admits: format!("{}, who paused it; {together} together", holders.join(" ")),
        })
    }

    /// Returns the leaf that this statement already has.
    fn recorded<S: Statement>(&self, signed: &Signed<S>) -> Option<LeafIndex> {
        self.state.recorded.get(&signed.statement.digest()).copied()
    }

    fn check_envelope<S>(
        &self,
        signed: &Signed<S>,
        envelope: &Envelope<'_>,
    ) -> Result<(), Rejection> {
        self.check_in_force(envelope.origin, envelope.epoch)?;
        let (have, min) = (envelope.expires, self.now());
        let max = min.saturating_add(envelope.lasts);
        if have < min || have > max {
            return Err(Rejection::ExpiryOutOfRange { have, min, max });
        }
        let charter = self.charter()?;
        let (signers, unit) =
            (charter.count_operators(self.operators(signed)?), charter.signer_unit());
        if signers < envelope.need {
            let need = envelope.need;
            let name = if charter.has_parties() {
                format!("a group of {signers} of {need} parties")
            } else {
                format!("{signers} operators")
            };
            return Err(Rejection::RoleNotAllowed { name, admits: format!("{need} {unit}") });
        }
        Ok(())
    }

    /// Returns the operators that signed, and rejects any signer without their full rights.
    fn operators<S>(&self, signed: &Signed<S>) -> Result<BTreeSet<&KeyName>, Rejection> {
        let charter = self.charter()?;
        let mut names = BTreeSet::new();
        for line in &signed.lines {
            match charter.operator_of_line(line) {
                Some(key) if charter.has_full_rights(key.name()) => drop(names.insert(key.name())),
                Some(_) => {
                    let admits = "operators with full rights; this key may only vote".to_owned();
                    return Err(Rejection::RoleNotAllowed { name: line.name.clone(), admits });
                }
                None if charter.agent_of_line(line).is_some() => {
                    let (name, admits) = (line.name.clone(), "operators".to_owned());
                    return Err(Rejection::RoleNotAllowed { name, admits });
                }
                None => return Err(self.unknown_validator(&line.name)),
            }
        }
        Ok(names)
    }

    fn record(
        &mut self,
        digest: Digest,
        expires: LogTime,
        leaf: Leaf,
    ) -> Result<Outcome, Rejection> {
        let index = self.append(&leaf)?;
        let now = self.now();
        self.state.recorded.forget_some(now);
        self.state.recorded.insert(digest, expires, index);
        if self.state.is_v2() {
            self.state.recorded.forget_beyond(RECORDED_MAX);
        }
        Ok(Outcome::Recorded { index, novelty: Novelty::New })
    }
}

/// Checks that a close names its evidence file.
fn check_evidence(act: &Act) -> Result<(), Rejection> {
    let found = act.evidence.len();
    match act.act.evidence_files() {
        need if need == found => Ok(()),
        0 => Err(Rejection::malformed("evidence", "only a close names an evidence file")),
        _ => Err(Rejection::EvidenceRequired {
            incident: act.subject.clone(),
            found: u64::try_from(found).unwrap_or(u64::MAX),
        }),
    }
}

fn no_override(statement: &Override, name: &str, why: &str) -> Rejection {
    let facts = [(name, why.to_owned())];
    RuleRefused::new(statement.rule.clone(), &statement.cluster, Some(statement.scope), facts)
        .into()
}
