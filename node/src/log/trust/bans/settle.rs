//! Bans as registers, which a settlement sets.
//!
//! A value is `ban` or `unban`, the expiry, the token, the proposal, and then each parameter as the
//! number of its words and those words.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_attest::id::ClusterId;
use quorate_attest::log_time::LogTime;
use quorate_attest::memory::{Entry, Subject, Topic};
use quorate_attest::proposal::Param;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::Action;

use super::{BanDecision, Bans, CombinedOutcome};

impl Bans {
    /// Returns the registers of `cluster`.
    pub(in crate::log::trust) fn registers(
        &self,
        cluster: &ClusterId,
    ) -> BTreeMap<Subject, String> {
        let counted = self.0.iter().filter(|it| it.result == CombinedOutcome::Counts);
        let register = |ban: &BanDecision| {
            let kind = if ban.action.kind == Kind::BanPeer { "ban" } else { "unban" };
            let mut words = vec![format!("{kind} {} {} {}", ban.expires, ban.token, ban.proposal)];
            let params = ban.action.params.iter().map(ToString::to_string);
            words.extend(params.map(|param| format!("{} {param}", param.split(' ').count())));
            (Subject::of(Topic::Ban, cluster, &ban.action.target), words.join(" "))
        };
        // A later decision on a target replaces an earlier one.
        counted.filter(|it| it.cluster == *cluster).map(register).collect()
    }

    /// Sets a register. A ban keeps its token and its expiry.
    pub(in crate::log::trust) fn settle(&mut self, subject: &Subject, entry: &Entry) -> Option<()> {
        let words = entry.words();
        let ([kind, expires, token, proposal], rest) = words.split_first_chunk()?;
        let kind = match *kind {
            "ban" => Kind::BanPeer,
            "unban" => Kind::UnbanPeer,
            _ => return None,
        };
        let ban = BanDecision {
            cluster: subject.cluster()?,
            token: token.parse().ok()?,
            proposal: proposal.parse().ok()?,
            action: Action { kind, target: subject.name().parse().ok()?, params: params(rest)? },
            expires: expires.parse().ok()?,
            result: CombinedOutcome::Counts,
            harm_reporters: BTreeSet::new(),
        };
        Arc::make_mut(&mut self.0).push(ban);
        Some(())
    }

    /// Returns whether a register holds a ban that has not expired at `now`.
    pub(in crate::log::trust) fn is_in_force(entry: &Entry, now: LogTime) -> bool {
        let is_later = |expires: &str| expires.parse().is_ok_and(|expires: LogTime| now < expires);
        matches!(entry.words().as_slice(), ["ban", expires, ..] if is_later(expires))
    }
}

fn params(mut words: &[&str]) -> Option<Vec<Param>> {
    let mut all = Vec::new();
    while let Some((count, rest)) = words.split_first() {
        let (param, rest) = rest.split_at_checked(count.parse().ok()?)?;
        all.push(param.join(" ").parse().ok()?);
        words = rest;
    }
    Some(all)
}
