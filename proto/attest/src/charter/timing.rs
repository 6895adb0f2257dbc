//! The waits before a decision may start, and the time that it then has to start.

use super::Charter;
use crate::id::ClusterId;
use crate::log_time::Span;
use crate::proposal::Proposal;
use crate::remediation::{Class, Kind};

/// The parameter that lengthens the start window of an irreversible decision or a `run` by the estimated
/// work, in milliseconds.
pub const WORK_PARAM: &str = "work-ms";

/// The most that [`WORK_PARAM`] adds: one day.
pub const WORK_MAX: Span = Span::from_secs(24 * 3_600);

impl Charter {
    /// Returns whether the proposal attests a former host, which takes two operators.
    pub fn attests_hosts(&self, proposal: &Proposal) -> bool {
        self.version() >= super::Version::V3 && proposal.attested_hosts().next().is_some()
    }

    /// Returns how long a gate or self-fencing member may act on cached state under this charter.
    pub fn outdated(&self, cluster: &ClusterId) -> Span {
        self.max_age.max(self.span(cluster, "lease").unwrap_or(Span::ZERO))
    }

    /// Returns how long a member must be silent before it may count as dead.
    pub fn grace(&self, cluster: &ClusterId) -> Span {
        self.span(cluster, "grace").unwrap_or(self.max_age)
    }

    /// Returns the longest wait from an irreversible proposal's approval to its decision. The grace
    /// and the veto window run concurrently.
    pub fn decision_wait(&self, cluster: &ClusterId) -> Span {
        let veto = self.policy(cluster, Class::Irreversible).map(|policy| policy.veto);
        self.grace(cluster).max(veto.unwrap_or(Span::ZERO))
    }

    /// Returns the wait from an attested declaration's approval to the survivor's start, if not
    /// every operator approves and no former max-age still counts.
    pub fn recovery_wait(&self, cluster: &ClusterId) -> Span {
        let waits = [self.decision_wait(cluster), self.outdated(cluster), self.skew, self.skew];
        Span::from_millis(waits.iter().fold(0, |sum, wait| wait.get().saturating_add(sum)))
    }

    /// Returns the seconds of [`Self::recovery_wait`] that come after the decision.
    pub fn survivor_wait_seconds(&self, cluster: &ClusterId) -> u64 {
        let (whole, first) = (self.recovery_wait(cluster), self.decision_wait(cluster));
        whole.get().saturating_sub(first.get()).div_ceil(1_000)
    }

    /// Returns whether the proposal's expiry limits only when it is decided, so that its decision gets
    /// the whole start window however late the votes come.
    pub fn keeps_start_window(&self, proposal: &Proposal) -> bool {
        proposal.kind.class() == Class::Irreversible && self.is_v2() || proposal.kind == Kind::Run
    }

    /// Returns how long after its not-before a decision on `proposal` may start at most. One that may
    /// skip its wait gets the wait's time too, since it may have to wait after all.
    pub fn start_window(&self, proposal: &Proposal) -> Span {
        let policy = self.policy(&proposal.cluster, proposal.kind.class());
        let window = policy.map_or(Span::ZERO, |policy| policy.start);
        let work = proposal.work().filter(|_| self.keeps_start_window(proposal));
        let wait = self.outdated(&proposal.cluster).saturating_add(self.skew);
        let wait = if self.may_skip_wait(proposal) { wait } else { Span::ZERO };
        window.saturating_add(work.unwrap_or(Span::ZERO)).saturating_add(wait)
    }

    fn span(&self, cluster: &ClusterId, rule: &str) -> Option<Span> {
        self.rule(cluster, rule)?.as_str().parse().ok()
    }
}

impl Proposal {
    /// Returns the estimated work, if [`WORK_PARAM`] occurs once and is at most [`WORK_MAX`].
    pub fn work(&self) -> Option<Span> {
        let param = self.single(WORK_PARAM).filter(|param| param.extra.is_none())?;
        param.value.as_str().parse().ok().filter(|work| *work <= WORK_MAX)
    }
}
