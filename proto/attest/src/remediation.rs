//! The kinds of remediation and their classes.
//!
//! A kind's class is fixed here, so no amendment can move it to a weaker one. The charter sets each
//! class's policy (*authority*, *floor*).

use borsh::{BorshDeserialize, BorshSerialize};

use crate::text::words;

/// The approval class of a remediation. Discriminants are stored: only append.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize,
)]
#[borsh(use_discriminant = true)]
pub enum Class {
    /// Charters and incarnations: operators only.
    Charter = 0,
    /// Changes the guarded cluster's membership or order, reversibly.
    Cluster = 1,
    /// Cannot be undone. Needs operators, observers and a veto window.
    Irreversible = 2,
    /// Concerns one member and loses nothing.
    Local = 3,
    /// Two operators give up a decision whose executor is lost. Its policy is fixed.
    Abandon = 4,
}

words!(Class {
    Charter => "charter",
    Cluster => "cluster",
    Irreversible => "irreversible",
    Local => "local",
    Abandon => "abandon",
});

impl Class {
    /// The classes for which a charter must set a policy.
    pub const IN_CHARTER: [Self; 4] =
        [Self::Charter, Self::Cluster, Self::Irreversible, Self::Local];
}

/// A kind of remediation. Discriminants are stored: only append.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize,
)]
#[allow(missing_docs, reason = "each name is its word in scenarios and playbooks")]
#[borsh(use_discriminant = true)]
pub enum Kind {
    Restart = 0,
    RestartDependency = 1,
    ResetPeers = 2,
    CleanDisk = 3,
    SetLimits = 4,
    RepairNetwork = 5,
    Replay = 6,
    Drill = 7,
    IsolateMember = 8,
    UnisolateMember = 9,
    AdvanceEpoch = 10,
    Redistribute = 11,
    RemoveMember = 12,
    AddMember = 13,
    TransferLeader = 14,
    RecoverVault = 15,
    BanPeer = 16,
    UnbanPeer = 17,
    Throttle = 18,
    ForceViewChange = 19,
    Quiesce = 20,
    Failover = 21,
    RepairData = 22,
    Halt = 23,
    Resume = 24,
    DeclareDead = 25,
    Readmit = 26,
    RestoreBackup = 27,
    WipeMember = 28,
    Resync = 29,
    RollbackToHeight = 30,
    RevokeKey = 31,
    ActivateRegion = 32,
    PromoteReplay = 33,
    Abandon = 34,
}

words!(Kind {
    Restart => "restart",
    RestartDependency => "restart-dependency",
    ResetPeers => "reset-peers",
    CleanDisk => "clean-disk",
    SetLimits => "set-limits",
    RepairNetwork => "repair-network",
    Replay => "replay",
    Drill => "drill",
    IsolateMember => "isolate-member",
    UnisolateMember => "unisolate-member",
    AdvanceEpoch => "advance-epoch",
    Redistribute => "redistribute",
    RemoveMember => "remove-member",
    AddMember => "add-member",
    TransferLeader => "transfer-leader",
    RecoverVault => "recover-vault",
    BanPeer => "ban-peer",
    UnbanPeer => "unban-peer",
    Throttle => "throttle",
    ForceViewChange => "force-view-change",
    Quiesce => "quiesce",
    Failover => "failover",
    RepairData => "repair-data",
    Halt => "halt",
    Resume => "resume",
    DeclareDead => "declare-dead",
    Readmit => "readmit",
    RestoreBackup => "restore-backup",
    WipeMember => "wipe-member",
    Resync => "resync",
    RollbackToHeight => "rollback-to-height",
    RevokeKey => "revoke-key",
    ActivateRegion => "activate-region",
    PromoteReplay => "promote-replay",
    Abandon => "abandon",
});

impl Kind {
    /// Returns the class, fixed for each kind.
    pub const fn class(self) -> Class {
        match self {
            Self::Restart
            | Self::RestartDependency
            | Self::ResetPeers
            | Self::CleanDisk
            | Self::SetLimits
            | Self::RepairNetwork
            | Self::Replay
            | Self::Drill => Class::Local,
            Self::IsolateMember
            | Self::UnisolateMember
            | Self::AdvanceEpoch
            | Self::Redistribute
            | Self::RemoveMember
            | Self::AddMember
            | Self::TransferLeader
            | Self::RecoverVault
            | Self::BanPeer
            | Self::UnbanPeer
            | Self::Throttle
            | Self::ForceViewChange
            | Self::Quiesce
            | Self::Failover
            | Self::RepairData
            | Self::Halt
            | Self::Resume => Class::Cluster,
            Self::DeclareDead
            | Self::Readmit
            | Self::RestoreBackup
            | Self::WipeMember
            | Self::Resync
            | Self::RollbackToHeight
            | Self::RevokeKey
            | Self::ActivateRegion
            | Self::PromoteReplay => Class::Irreversible,
            Self::Abandon => Class::Abandon,
        }
    }

    /// Returns whether observers can evaluate it by their probes. Only operators vote on the
    /// others.
    pub const fn has_probe(self) -> bool {
        !matches!(
            self,
            Self::Readmit
                | Self::RevokeKey
                | Self::ActivateRegion
                | Self::PromoteReplay
                | Self::Abandon
                | Self::Halt
                | Self::Resume
        )
    }

    /// Returns whether its target must be `member:<id>`, the form that rules depend on (*floor*).
    pub const fn acts_on_a_member(self) -> bool {
        matches!(
            self,
            Self::Restart
                | Self::ResetPeers
                | Self::CleanDisk
                | Self::UnisolateMember
                | Self::RemoveMember
                | Self::AddMember
                | Self::TransferLeader
                | Self::RecoverVault
                | Self::Failover
                | Self::RepairData
                | Self::Readmit
                | Self::WipeMember
                | Self::Resync
        )
    }

    /// Returns whether it takes the cluster's slot. Only an abandon does not: it frees one.
    pub const fn takes_slot(self) -> bool {
        !matches!(self, Self::Abandon)
    }

    /// Returns whether it may have `param ttl-ms`. That needs a rollback which an agent can arm.
    pub const fn may_end_by_itself(self) -> bool {
        matches!(self, Self::BanPeer | Self::IsolateMember)
    }

    /// Returns whether it must have `param ttl-ms`. A ban is never permanent.
    pub const fn must_end_by_itself(self) -> bool {
        matches!(self, Self::BanPeer)
    }

    /// Returns whether automation may open it without an operator.
    pub const fn may_be_automatic(self) -> bool {
        matches!(self.class(), Class::Local | Class::Cluster)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_reads_back_from_its_word() {
        for kind in Kind::ALL {
            assert_eq!(kind.as_str().parse(), Ok(*kind));
        }
        assert_eq!(Kind::ALL.len(), 35);
    }

    #[test]
    fn nothing_irreversible_is_ever_automatic() {
        for kind in Kind::ALL {
            let class = kind.class();
            assert_eq!(
                kind.may_be_automatic(),
                class == Class::Local || class == Class::Cluster,
                "{kind}"
            );
        }
    }

    #[test]
    fn the_classes_have_the_sizes_of_the_table() {
        let count = |class| Kind::ALL.iter().filter(|kind| kind.class() == class).count();
        assert_eq!(count(Class::Local), 8);
        assert_eq!(count(Class::Cluster), 17);
        assert_eq!(count(Class::Irreversible), 9);
        assert_eq!(count(Class::Abandon), 1);
        assert_eq!(count(Class::Charter), 0);
    }

    #[test]
    fn seven_kinds_have_no_probe() {
        let unprobed = Kind::ALL.iter().filter(|kind| !kind.has_probe()).count();
        assert_eq!(unprobed, 7);
    }
}
