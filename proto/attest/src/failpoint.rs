//! Named points around durable writes at which a test may stop or kill the process.
//!
//! They exist only in debug builds. In other builds [`Failpoint::reach`] is empty.

#[cfg(debug_assertions)]
use std::sync::OnceLock;

macro_rules! failpoints {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// A point in the program.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Failpoint {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Failpoint {
            /// All of them, in the order of their layers.
            pub const ALL: &[Self] = &[$(Self::$name,)+];
        }
    };
}

failpoints! {
    // The store.
    /// Raft requests that its vote be persisted.
    VoteAsked,
    /// The vote is durable and not yet sent.
    VoteDurable,
    /// Entries or a vote are in a transaction of `raft.redb` that is not durable yet.
    EntriesWritten,
    /// That transaction is durable; Raft was not notified.
    EntriesDurable,
    /// Leaves are in a transaction of `leaves.redb`.
    LeavesWritten,
    /// That transaction is committed.
    LeavesCommitted,
    /// A conflicting end of the log is gone from memory, not from the disk.
    LogTruncated,
    /// The entries that a snapshot covers are gone from memory, but not from the disk.
    LogPurged,

    // Raft between coordinators.
    /// The leader hands entries to the connection to a follower.
    EntriesToSend,
    /// They have arrived and passed every check; the follower's Raft has not seen them.
    EntriesArrived,

    // The state machine and its snapshots.
    /// Committed entries reach the state machine.
    EntriesToApply,
    /// They are applied and their leaves written; their callers were not answered.
    EntriesApplied,
    /// The state is frozen for a snapshot; nothing is written yet.
    SnapshotBegun,
    /// The snapshot is durable; the log it covers is still there.
    SnapshotWritten,
    /// Another coordinator's snapshot was received completely.
    SnapshotReceived,
    /// Its leaves are durable, its state is not.
    SnapshotLeavesKept,
    /// All of it is durable; the state machine is still the old one.
    SnapshotKept,
    /// The state machine was replaced by the snapshot's.
    SnapshotInstalled,

    // The signer.
    /// A head is signed in a transaction that is not durable yet.
    HeadSigned,
    /// The signature is durable and was not released.
    HeadDurable,
    /// It was released to the other coordinators.
    HeadReleased,
    /// Another coordinator has taken it and answered with its own newest one.
    HeadOffered,
    /// Enough coordinators have signed a head.
    HeadCertified,
    /// A head is written to a temporary file.
    HeadToKeep,
    /// That file was renamed.
    HeadKept,

    // The services.
    /// A command was verified; it is not in Raft's log.
    CommandAsked,
    /// It is committed and applied; its caller was not answered.
    CommandApplied,
    /// A command is to be forwarded to the leader.
    CommandForwarded,
    /// The leader has answered; the caller was not.
    CommandAnswered,

    // The agent.
    /// A vote is about to be signed; the guard has not recorded it.
    VoteToRecord,
    /// The guard has it durably; the vote was not released.
    VoteRecorded,
    /// An order is in the journal as accepted.
    OrderAccepted,
    /// The claim's sequence is in the journal; the claim was not sent.
    ClaimAsked,
    /// The coordinators have answered the claim; the journal does not say so.
    ClaimAnswered,
    /// `started` is durable; the target was not touched.
    ActionStarted,
    /// The target was acted on and measured; nothing is written of it.
    ActionDone,
    /// A replacement file is written.
    FileToRename,
    /// It was renamed; the directory is not synced.
    FileRenamed,
    /// The record of an action is durable; no report names it.
    RecordKept,
    /// The signed report is durable and was not sent.
    OutcomeRecorded,
    /// The coordinators have the report; the journal does not say so.
    ReportSent,

    // The gate.
    /// The agent has issued the permit to start as a single-node cluster.
    PermissionTaken,
    /// The gate has recorded the permit's use.
    PermissionUsed,
    /// The gate is about to execute the member's command.
    MemberToStart,

    // `quorate recover`.
    /// The coordinator or one of its host's agents is suspended.
    RecoverySuspended,
    /// The collection is written to a temporary file.
    RecoveryCollected,
    /// The new store is complete, and not committed.
    RecoveryBuilt,
    /// It is committed; the old store is still in place.
    RecoveryStaged,
    /// One file of the old or the new store was moved.
    RecoveryMoved,
    /// The new store is in place; the host is still suspended.
    RecoveryInstalled,
    /// The suspension of the coordinator or of one of its host's agents has ended.
    RecoveryEnded,
}

/// The callback for every failpoint of this process.
#[cfg(debug_assertions)]
static ON_REACH: OnceLock<fn(Failpoint)> = OnceLock::new();

impl Failpoint {
    /// Sets the callback for every failpoint of this process. Only the first call has an effect.
    #[cfg(debug_assertions)]
    pub fn on_reach(act: fn(Self)) {
        ON_REACH.get_or_init(|| act);
    }

    /// Calls the callback, if one is set.
    #[cfg(debug_assertions)]
    pub fn reach(self) {
        if let Some(act) = ON_REACH.get() {
            act(self);
        }
    }

    /// Does nothing in this build.
    #[cfg(not(debug_assertions))]
    #[inline(always)]
    pub const fn reach(self) {}
}
