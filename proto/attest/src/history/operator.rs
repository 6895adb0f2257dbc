//! Leaves that operators sign: overrides, pauses, acts.

use std::collections::BTreeSet;

use super::authority::check_in_force;
use super::{Change, History, LeafRefused};
use crate::charter::Charter;
use crate::id::{ClusterId, Digest, KeyName};
use crate::key::VerifierKey;
use crate::leaf::Leaf;
use crate::log_time::LogTime;
use crate::note::SignatureLine;
use crate::operator_statement::{
    Act, Override, PERMIT_OPERATORS, Pause, Scope, Subject, is_permit,
};
use crate::signed::{Signatures, Signed};
use crate::text::Statement;

impl Act {
    /// Returns how many operators, or parties, this act needs if `signers` are among them.
    ///
    /// With parties, an act lifts a limit that protects all of them, so it needs an honest one. An
    /// enrolment locks the agent's present journal out, so it needs the agent's own party or a quorum.
    pub fn operators_needed<'a>(
        &self,
        charter: &Charter,
        signers: impl IntoIterator<Item = &'a KeyName>,
    ) -> u32 {
        let Some(Subject::Journal { agent, .. }) = self.subject() else {
            return charter.objectors_needed();
        };
        let is_own = signers.into_iter().any(|name| charter.speaks_for(name, &agent));
        if is_own { 1 } else { charter.operators_needed(1) }
    }
}

impl History {
    /// R13, except that the override must precede the first counted vote, which cosigners check.
    pub(super) fn validate_override(
        &self,
        signed: &Signed<Override>,
        signatures: Signatures,
    ) -> Result<Change, LeafRefused> {
        let statement = &signed.statement;
        self.check_cluster(&statement.cluster)?;
        let Some(need) = Override::operators_needed(&statement.rule) else {
            return Err(LeafRefused::NoOverride { rule: statement.rule.clone() });
        };
        if self.ended.contains(&statement.scope) {
            return Err(LeafRefused::AlreadyEnded { proposal: statement.scope });
        }
        let need = self.charter.operators_needed(need);
        let digest = self.check_statement(signed, statement.expires, need, signatures)?;
        Ok(Change::Override { digest, statement: statement.clone() })
    }

    /// Returns whether this log treats the override as the record of an emergency permit.
    pub fn is_permit(&self, statement: &Override) -> bool {
        self.charter.is_v2() && is_permit(statement)
    }

    /// Validates the record of an emergency permit. It lifts nothing any more, and may be of an
    /// earlier epoch: its gate may have missed an amendment.
    pub(super) fn validate_permit(
        &self,
        signed: &Signed<Override>,
        signatures: Signatures,
    ) -> Result<Change, LeafRefused> {
        let Override { origin, epoch, cluster, expires, .. } = &signed.statement;
        check_in_force(&self.charter, origin, self.charter.epoch.max(*epoch))?;
        self.check_cluster(cluster)?;
        let need = self.charter.operators_needed(PERMIT_OPERATORS);
        let digest = self.check_statement(signed, *expires, need, signatures)?;
        Ok(Change::Act { digest })
    }

    pub(super) fn validate_pause(
        &self,
        signed: &Signed<Pause>,
        signatures: Signatures,
    ) -> Result<Change, LeafRefused> {
        let statement = &signed.statement;
        if let Scope::Cluster(cluster) = &statement.cluster {
            self.check_cluster(cluster)?;
        }
        let digest = self.check_statement(signed, statement.expires, 1, signatures)?;
        let signers = self.operators_of(&signed.lines).cloned().collect();
        Ok(Change::Pause { digest, statement: statement.clone(), signers })
    }

    pub(super) fn validate_act(
        &self,
        signed: &Signed<Act>,
        signatures: Signatures,
    ) -> Result<Change, LeafRefused> {
        let statement = &signed.statement;
        self.check_cluster(&statement.cluster)?;
        self.check_subject(statement)?;
        let (act, found) = (statement.act, statement.evidence.len());
        if found != act.evidence_files() {
            return Err(LeafRefused::EvidenceFiles { act, found });
        }
        let need = statement.operators_needed(&self.charter, self.operators_of(&signed.lines));
        let digest = self.check_statement(signed, statement.expires, need, signatures)?;
        Ok(Change::Act { digest })
    }

    fn check_cluster(&self, cluster: &ClusterId) -> Result<(), LeafRefused> {
        match self.charter.cluster(cluster) {
            Some(_) => Ok(()),
            None => Err(LeafRefused::UnknownCluster { cluster: cluster.clone() }),
        }
    }

    /// Checks that a statement is unexpired, new, and signed by enough operators.
    fn check_statement<S: Statement>(
        &self,
        signed: &Signed<S>,
        expires: LogTime,
        need: u32,
        signatures: Signatures,
    ) -> Result<Digest, LeafRefused> {
        if expires < self.time {
            return Err(LeafRefused::StatementExpired { expires, time: self.time });
        }
        let digest = signed.statement.digest();
        if self.texts.contains(expires, digest) {
            return Err(LeafRefused::StatementKnown);
        }
        let signers = signed
            .verify_strict(signatures, |line| self.charter.full_operator_of_line(line))
            .map_err(|source| LeafRefused::Lines { what: "operators' statement", source })?;
        let found = self.charter.count_operators(signers.into_iter().map(VerifierKey::name));
        if found < need {
            return Err(LeafRefused::TooFewOperators { need, found });
        }
        // R22.
        let mut operators = self.operators_of(&signed.lines);
        match operators.find_map(|name| self.texts.floor((expires, digest), name)) {
            Some(time) => Err(LeafRefused::StatementExpired { expires, time }),
            None => Ok(digest),
        }
    }

    fn operators_of<'a>(&'a self, lines: &'a [SignatureLine]) -> impl Iterator<Item = &'a KeyName> {
        lines.iter().filter_map(|line| Some(self.charter.operator_of_line(line)?.name()))
    }

    /// Remembers the statement of a validated leaf, if it is an operator's. An override that it
    /// displaces ends.
    pub(super) fn remember_statement(&mut self, leaf: &Leaf, change: &Change) {
        let (lines, text) = match (leaf, change) {
            (Leaf::Override(signed), Change::Override { digest, .. } | Change::Act { digest }) => {
                (&signed.lines, (signed.statement.expires, *digest))
            }
            (Leaf::Pause(signed), Change::Pause { digest, .. }) => {
                (&signed.lines, (signed.statement.expires, *digest))
            }
            (Leaf::Act(signed), Change::Act { digest }) => {
                (&signed.lines, (signed.statement.expires, *digest))
            }
            _ => return,
        };
        let is_bounded = self.charter.is_v2();
        let signers: BTreeSet<KeyName> =
            self.operators_of(lines).filter(|_| is_bounded).cloned().collect();
        for displaced in self.texts.insert(text, signers) {
            self.overrides.remove(&displaced);
        }
    }

    fn check_subject(&self, act: &Act) -> Result<(), LeafRefused> {
        let cluster = &act.cluster;
        let here = match act.subject() {
            // An ended proposal that was forgotten can no longer be told from an unknown one.
            Some(Subject::Proposal(proposal)) => {
                self.ended.get(&proposal).is_none_or(|ended| ended.cluster == *cluster)
            }
            Some(Subject::Decision(token)) => {
                let newest = self.clusters.get(cluster).and_then(|history| history.number);
                token.incarnation <= self.charter.origin.incarnation
                    && newest.is_some_and(|newest| token.number <= newest)
            }
            Some(Subject::Journal { agent, .. }) => {
                self.charter.agent(&agent).is_some_and(|line| line.cluster == *cluster)
            }
            Some(Subject::Incident(_) | Subject::Target(_)) => true,
            None => false,
        };
        if here {
            return Ok(());
        }
        let subject = act.subject.to_string();
        Err(LeafRefused::SubjectElsewhere { subject, cluster: cluster.clone() })
    }
}
