//! Validation of evidence leaves: a key of the charter, once per key and subject (R11).

use super::{Change, History, LeafRefused};
use crate::charter::Charter;
use crate::evidence::{Equivocation, Evidence, EvidenceKind};
use crate::log_time::{LogTime, Span};
use crate::text::Statement;
use crate::vote::Vote;

/// The minimum time for which duplicate evidence is detected: 30 days.
const EVIDENCE_MEMORY: Span = Span::from_secs(30 * 24 * 3_600);

impl History {
    pub(super) fn validate_evidence(&self, evidence: &Evidence) -> Result<Change, LeafRefused> {
        let equivocation = evidence.check()?;
        let name = evidence.key.name().clone();
        let charters = || std::iter::once(self.charter()).chain(self.previous_charter());
        let has_role = |charter: &Charter| match evidence.kind {
            EvidenceKind::Vote => charter.validator_keys().any(|key| *key == evidence.key),
            EvidenceKind::Report => charter.agent.iter().any(|line| line.key == evidence.key),
            EvidenceKind::Head => charter.coordinator.contains(&evidence.key),
        };
        if !charters().any(has_role) {
            return Err(LeafRefused::EvidenceKey { name });
        }
        let question = evidence.question();
        if self.questions.contains(&question) {
            return Err(LeafRefused::EvidenceKnown);
        }
        let later = evidence.time.saturating_add(EVIDENCE_MEMORY);
        let (until, voter) = match equivocation {
            Equivocation::Vote(proposal) => {
                let expires = [&evidence.a, &evidence.b]
                    .map(|note| Vote::parse(&note.text).map_or(LogTime::MIN, |vote| vote.expires));
                // A vote counts only if it has the proposal's expiry (R2). Keep the later of the
                // two, so that neither vote can count again.
                let until = expires[0].max(expires[1]).max(later);
                (until, Some((proposal, name)))
            }
            Equivocation::Report | Equivocation::Head => (later, None),
        };
        Ok(Change::Evidence { question, until, voter })
    }
}
