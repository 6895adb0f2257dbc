//! The kinds of event that a campaign counts, and the ones that a system cannot have.

use crate::Subject;

/// The `[[test.event]]` that the step `async` begins.
pub(super) const ASYNC_EVENT: &str = "asynchronous-replication";

/// The properties of a system that decide which steps suit it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Traits {
    /// Whether it has one writer, which a failover replaces.
    pub fails_over: bool,
    /// Whether its agents back its data up.
    pub has_backups: bool,
    /// Whether its test can make another cluster's data.
    pub has_foreign_data: bool,
    /// Whether its test can make its replication asynchronous.
    pub has_async: bool,
    /// Whether a member that is shut out is marked in its data.
    pub marks_data: bool,
    /// Whether Quorate can keep a majority on older disks from serving. That takes a reader which knows
    /// what was flushed, or a system that does not form a cluster by itself.
    pub stops_older_majority: bool,
    /// The most members that a random history has.
    pub members_max: usize,
}

impl Traits {
    pub(super) fn of(subject: &Subject) -> Self {
        Self {
            fails_over: subject.is_single_writer(),
            has_backups: subject.has_backups(),
            members_max: if subject.allows_five_members() { 5 } else { 3 },
            has_foreign_data: subject.has_foreign_data(),
            has_async: subject.events().iter().any(|it| it.name == ASYNC_EVENT),
            marks_data: subject.marks_data(),
            stops_older_majority: subject.file().is_none() || subject.needs_cold_start(),
        }
    }

    /// Returns whether a cluster that has lost all its data is restored from a backup.
    pub(super) fn restores_data(self) -> bool {
        self.has_backups && !self.fails_over
    }
}

quorate_attest::words! {
    /// Something that happened in a history, with its name in the output.
    #[derive(PartialOrd, Ord)]
    pub(super) enum Event {
        SharedCoordinators => "shared-coordinators",
        DedicatedCoordinators => "dedicated-coordinators",
        ReplacedHost => "replaced-host",
        NewKey => "new-key",
        Backup => "backup",
        Restore => "restore",
        DataBackup => "data-backup",
        DataRestore => "data-restore",
        Failover => "failover",
        EarlierDisaster => "earlier-disaster",
        LaggingMember => "lagging-member",
        DamagedMember => "damaged-member",
        HungMember => "hung-member",
        PowerLoss => "power-loss",
        OldHostBack => "old-host-back",
        /// A declaration attested that hosts stay off, so that its survivor need not wait.
        StaysOff => "attested-stays-off",
        /// A declaration attested only that hosts are off.
        PoweredOff => "attested-powered-off",
        /// The operators signed a recovery through `quorate declare-dead`.
        GuidedRecovery => "guided-recovery",
        FiveMembers => "five-members",
        EmptiedDisk => "emptied-disk",
        OlderDisk => "older-disk",
        ForeignDisk => "foreign-disk",
        HeldMember => "held-member",
        HiddenMajority => "hidden-majority",
        AsynchronousReplicas => "asynchronous-replicas",
        StoppedAgent => "stopped-agent",
        StartByHand => "start-by-hand",
        InterruptedRecovery => "interrupted-recovery",
        InterruptedCoordinatorRecovery => "interrupted-coordinator-recovery",
    }
}

impl Event {
    /// Returns why a system cannot have this event, if it cannot.
    pub(super) fn obstacle(self, traits: Traits) -> Option<&'static str> {
        if self == Self::Failover && !traits.fails_over {
            Some("the system needs no failover from Quorate")
        } else if matches!(self, Self::DataBackup | Self::DataRestore) && !traits.has_backups {
            Some("the test gives the system's agents no backup store")
        } else if matches!(self, Self::StaysOff | Self::PoweredOff | Self::GuidedRecovery)
            && traits.fails_over
        {
            Some("the system recovers without a declaration")
        } else if self == Self::DataRestore && !traits.restores_data() {
            Some("the system is restored member by member")
        } else if self == Self::FiveMembers && traits.members_max < 5 {
            Some("the system's [test] does not set `five_members`")
        } else if self == Self::ForeignDisk && !traits.has_foreign_data {
            Some("the system's [test] has no command `foreign`")
        } else if self == Self::AsynchronousReplicas && !traits.has_async {
            Some("the system's [test] has no event `asynchronous-replication`")
        } else if self == Self::StartByHand && !traits.marks_data {
            Some("the system has no way to mark the data of a member that is shut out")
        } else {
            None
        }
    }
}
