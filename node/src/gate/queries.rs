//! What commands ask a gate beside its decision. Each answer is by the state that the agent last wrote.

use quorate_attest::charter::Charter;
use quorate_attest::history::{FormerHost, History};
use quorate_attest::log_time::LogTime;
use quorate_attest::number::DecisionNumber;
use quorate_attest::remediation::Touch;
use quorate_attest::start::StartKind;
use quorate_attest::watch::HostMode;
use quorate_proto::boot_wait::WaitStatus;
use quorate_systems::system_file::{self, FileStart};

use super::decide::Gate;
use super::judge::Who;
use super::loss::{self, HeldBack};
use super::refusal::Refusal;
use crate::config::Config;
use crate::log::trust::View;
use crate::observe::cluster_facts::{addresses, is_only_member};
use crate::state::arming;
use crate::state::held::{self, HeldFile};
use crate::state::identity::KeyStanding;

impl Gate {
    /// Checks once that this host is neither suspended, nor retired, nor waiting for other hosts.
    /// The member may start only if the status is open and [`Self::decide`] allows it.
    #[must_use]
    pub fn check_hosts(&self) -> WaitStatus {
        let view = self.view();
        let history = view.history();
        // No confirmation would help, and `decide` says why.
        if self.key_standing(history).is_ok_and(|it| it == KeyStanding::Replaced) {
            return WaitStatus::NotShared;
        }
        let charter = self.charter_in(&view);
        super::hosts::check(
            &self.who.agent,
            charter,
            &self.config.data_dir,
            self.other_hosts.as_ref(),
        )
    }

    /// Returns whether the agent's state predates this host's boot.
    #[must_use]
    pub fn is_unheard(&self) -> bool {
        self.known(LogTime::MAX).is_ok_and(|known| !known.is_heard)
    }

    /// Returns whether this host knows of a hold, a halt, an isolation or a tombstone of its member.
    #[must_use]
    pub fn is_barred(&self) -> bool {
        let Who { cluster, member, .. } = &self.who;
        let view = self.view();
        held::read(&self.config.data_dir).is_ok_and(|file| file != HeldFile::None)
            || self.is_halted()
            || self.isolation(&view).is_some()
            || view.history().is_some_and(|log| log.tombstoned(cluster).contains(member))
    }

    /// Returns whether a voted `halt` keeps the member stopped.
    #[must_use]
    pub fn is_halted(&self) -> bool {
        held::is_halted(&self.config.data_dir)
    }

    /// Returns whether every start passes unchecked, because the host is only watched. A gate that knows
    /// of a hold, an isolation or a tombstone still refuses.
    #[must_use]
    pub fn stands_aside(&self, config: &Config) -> bool {
        arming::read(&config.file) == HostMode::Watching && !self.is_barred()
    }

    /// Asks what stopping, starting or restarting the member would lose. This call blocks.
    ///
    /// # Errors
    /// It would lose acknowledged data that no vote has given up, or the member could not start again.
    pub fn check_loss(&self, touch: Touch) -> Result<(), HeldBack> {
        loss::check(&self.config, (touch, true), || self.newest_charter(), self.clock.now())
    }

    /// Asks that about a start, which a watched host's gate does not do by itself.
    ///
    /// # Errors
    /// [`Refusal::Loss`].
    pub fn check_start_loss(&self) -> Result<(), Refusal> {
        let refused = |why| Refusal::Loss { member: self.who.member.clone(), why: Box::new(why) };
        self.check_loss(Touch::Start).map_err(refused)
    }

    /// Returns the newest charter that this host has verified.
    #[must_use]
    pub fn newest_charter(&self) -> Charter {
        self.charter_in(&self.view()).clone()
    }

    pub(super) fn charter_in<'a>(&'a self, view: &'a View) -> &'a Charter {
        view.history().map_or(&self.charter.statement, History::charter)
    }

    /// Returns whether a decision holds the cluster's slot.
    #[must_use]
    pub fn is_slot_taken(&self) -> bool {
        self.view().history().and_then(|log| log.cluster(&self.who.cluster)?.slot()).is_some()
    }

    /// Returns the kind of the first or cold start that holds the cluster's slot.
    #[must_use]
    pub fn start_kind(&self) -> Option<StartKind> {
        Some(self.view().history()?.start_under_way(&self.who.cluster)?.kind)
    }

    /// Returns the part of the agent's system file in this start, if it has one.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn file_start(&self, config: &Config) -> Result<Option<FileStart>, String> {
        if !config.adapter.contains_key(system_file::NAME) {
            return Ok(None);
        }
        let (view, cluster, member) = (self.view(), &config.cluster, &config.member);
        let is_only_member = view.history().map(|log| is_only_member(log, cluster, member));
        FileStart::new(
            &config.adapter[system_file::NAME],
            (cluster, member),
            (&config.file, &config.data_dir),
            (&config.gate, &addresses(self.charter_in(&view), cluster)),
        )
        .map(|start| Some(start.knowing(is_only_member)))
    }

    /// Lists the member's former hosts on which it may still run.
    #[must_use]
    pub fn former_hosts(&self) -> Vec<FormerHost> {
        let view = self.view();
        let all = view.history().into_iter().flat_map(|log| log.former_hosts(&self.who.cluster));
        all.filter(|host| host.member == self.who.member).cloned().collect()
    }

    /// Returns the decision that keeps the member isolated.
    #[must_use]
    pub fn isolated_by(&self) -> Option<DecisionNumber> {
        self.isolation(&self.view())
    }
}
