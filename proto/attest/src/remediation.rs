//! The kinds of remediation and their classes.
//!
//! A kind's class is fixed here, so no amendment can move it to a weaker one. The charter sets each
//! class's policy (*authority*, *floor*).

use borsh::{BorshDeserialize, BorshSerialize};

use crate::words;

words! {
    /// The approval class of a remediation. Discriminants are stored: only append.
    #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
    #[borsh(use_discriminant = true)]
    pub enum Class {
        /// Charters and incarnations: operators only.
        Charter = 0 => "charter",
        /// Changes the guarded cluster's membership or order, reversibly.
        Cluster = 1 => "cluster",
        /// Cannot be undone. Needs operators, observers and a veto window.
        Irreversible = 2 => "irreversible",
        /// Concerns one member and loses nothing.
        Local = 3 => "local",
        /// The operators give up a decision whose executor is lost. Its policy is fixed.
        Abandon = 4 => "abandon",
    }
}

impl Class {
    /// The classes for which a charter must set a policy.
    pub const IN_CHARTER: [Self; 4] =
        [Self::Charter, Self::Cluster, Self::Irreversible, Self::Local];
}

/// Whether observers can evaluate a kind by their probes, or only operators vote on it.
enum Voters {
    Observers,
    Operators,
}

/// The targets that a kind accepts.
enum Targets {
    Member,
    Any,
}

/// The agents that execute a kind by default. The *own* agents are those of the targeted member.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Executors {
    /// The own agents.
    Own,
    /// The own agents, or those of the `survivor` if the proposal names one.
    Survivor,
    /// The own agents, or one other if they are silent.
    OwnOrOther,
    /// Like `OwnOrOther`, and one agent for a target that is no member.
    OwnOrAny,
    /// The own agents, or all agents if the target is the cluster.
    OwnOrAll,
    /// One other agent: the target is leaving or has not joined yet, so its own cannot reach the cluster.
    OneOther,
    /// All other agents, each on its own member.
    AllOthers,
    /// All agents, running or not, so that none is left out unless somebody says so.
    All,
}

/// The effect of a kind on its target's membership.
enum Outage {
    /// The target stays where it is.
    No,
    /// It is away while the action runs.
    Brief,
    /// It is out until it is brought back, or for its TTL.
    Begins,
    /// It is back from where this kind took it, and from nowhere else.
    Ends(Kind),
}

words! {
    /// The effect of a kind on a member's process and data, by which its loss is weighed.
    pub enum Touch {
        /// Its executor neither starts nor stops a member, and changes no data.
        Nothing => "nothing",
        /// The target stops.
        Stop => "stop",
        /// The target starts.
        Start => "start",
        /// The target stops if it runs, and starts.
        Restart => "restart",
        /// The target gives up its data, and fetches the cluster's.
        Rejoin => "rejoin",
        /// A member goes on from data that the decision chooses.
        Replace => "replace",
        /// The cluster goes on from a standby.
        Promote => "promote",
    }
}

impl Touch {
    /// Returns whether the decision chooses the data with which a member or the cluster goes on.
    pub const fn changes_data(self) -> bool {
        matches!(self, Self::Replace | Self::Promote)
    }

    /// Returns whether it only stops or starts a member, which is meant to lose nothing.
    pub const fn only_stops_or_starts(self) -> bool {
        matches!(self, Self::Stop | Self::Start | Self::Restart)
    }
}

/// The properties of a kind.
pub(crate) struct Row {
    class: Class,
    voters: Voters,
    targets: Targets,
    pub(crate) executors: Executors,
    touch: Touch,
    outage: Outage,
    pub(crate) undo: Option<Kind>,
}

/// Defines [`Kind`], its words and its rows from one table.
macro_rules! kinds {
    ($($kind:ident = $number:literal, $word:literal, $class:ident, $voters:ident, $targets:ident,
        $executors:ident, $touch:ident, $outage:ident $(($ended:ident))?, $undo:ident $(($by:ident))?;)+) => {
        words! {
            /// A kind of remediation. Discriminants are stored: only append.
            #[derive(PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
            #[allow(missing_docs, reason = "each name is its word in scenarios and playbooks")]
            #[borsh(use_discriminant = true)]
            pub enum Kind {
                $($kind = $number => $word,)+
            }
        }

        impl Kind {
            pub(crate) const fn row(self) -> Row {
                match self {
                    $(Self::$kind => Row {
                        class: Class::$class,
                        voters: Voters::$voters,
                        targets: Targets::$targets,
                        executors: Executors::$executors,
                        touch: Touch::$touch,
                        outage: Outage::$outage $((Self::$ended))?,
                        undo: $undo $((Self::$by))?,
                    },)+
                }
            }
        }
    };
}

kinds! {
    // kind                word                  class         voters     target  executors   touch    outage               undo
    Restart = 0,           "restart",            Local,        Observers, Member, Own,        Restart, Brief,               None;
    RestartDependency = 1, "restart-dependency", Local,        Observers, Any,    Own,        Nothing, Brief,               None;
    ResetPeers = 2,        "reset-peers",        Local,        Observers, Member, Own,        Restart, Brief,               None;
    CleanDisk = 3,         "clean-disk",         Local,        Observers, Member, Own,        Nothing, Brief,               None;
    SetLimits = 4,         "set-limits",         Local,        Observers, Any,    Own,        Nothing, Brief,               None;
    RepairNetwork = 5,     "repair-network",     Local,        Observers, Any,    OwnOrAll,   Nothing, Brief,               None;
    Replay = 6,            "replay",             Local,        Observers, Any,    Own,        Nothing, No,                  None;
    Drill = 7,             "drill",              Local,        Observers, Any,    Own,        Nothing, No,                  None;
    IsolateMember = 8,     "isolate-member",     Cluster,      Observers, Any,    OwnOrOther, Stop,    Begins,              Some(UnisolateMember);
    UnisolateMember = 9,   "unisolate-member",   Cluster,      Observers, Member, OwnOrOther, Start,   Ends(IsolateMember), None;
    AdvanceEpoch = 10,     "advance-epoch",      Cluster,      Observers, Any,    OwnOrAny,   Nothing, No,                  None;
    Redistribute = 11,     "redistribute",       Cluster,      Observers, Any,    OwnOrAny,   Nothing, No,                  None;
    RemoveMember = 12,     "remove-member",      Cluster,      Observers, Member, OneOther,   Nothing, Begins,              None;
    AddMember = 13,        "add-member",         Cluster,      Observers, Member, OneOther,   Nothing, Ends(RemoveMember),  None;
    TransferLeader = 14,   "transfer-leader",    Cluster,      Observers, Member, Own,        Nothing, No,                  None;
    RecoverVault = 15,     "recover-vault",      Cluster,      Observers, Member, Own,        Nothing, Brief,               None;
    BanPeer = 16,          "ban-peer",           Cluster,      Observers, Any,    AllOthers,  Nothing, Begins,              Some(UnbanPeer);
    UnbanPeer = 17,        "unban-peer",         Cluster,      Observers, Any,    AllOthers,  Nothing, Ends(BanPeer),       None;
    Throttle = 18,         "throttle",           Cluster,      Observers, Any,    OwnOrAll,   Nothing, No,                  None;
    ForceViewChange = 19,  "force-view-change",  Cluster,      Observers, Any,    Own,        Restart, No,                  None;
    Quiesce = 20,          "quiesce",            Cluster,      Observers, Any,    OwnOrAll,   Nothing, Brief,               None;
    Failover = 21,         "failover",           Cluster,      Observers, Member, OneOther,   Promote, No,                  None;
    RepairData = 22,       "repair-data",        Cluster,      Observers, Member, Own,        Replace, Brief,               None;
    Halt = 23,             "halt",               Cluster,      Operators, Any,    OwnOrAll,   Nothing, No,                  None;
    Resume = 24,           "resume",             Cluster,      Operators, Any,    OwnOrAll,   Nothing, No,                  None;
    DeclareDead = 25,      "declare-dead",       Irreversible, Observers, Any,    Survivor,   Replace, No,                  Some(DeclareDead);
    Readmit = 26,          "readmit",            Irreversible, Operators, Member, Own,        Rejoin,  No,                  None;
    RestoreBackup = 27,    "restore-backup",     Irreversible, Observers, Any,    Survivor,   Replace, Brief,               None;
    WipeMember = 28,       "wipe-member",        Irreversible, Observers, Member, Own,        Replace, Brief,               None;
    Resync = 29,           "resync",             Irreversible, Observers, Member, Own,        Replace, Brief,               None;
    RollbackToHeight = 30, "rollback-to-height", Irreversible, Observers, Any,    Own,        Replace, Brief,               None;
    RevokeKey = 31,        "revoke-key",         Irreversible, Operators, Any,    Own,        Nothing, No,                  None;
    ActivateRegion = 32,   "activate-region",    Irreversible, Operators, Any,    Own,        Promote, No,                  None;
    PromoteReplay = 33,    "promote-replay",     Irreversible, Operators, Any,    Own,        Replace, No,                  None;
    Abandon = 34,          "abandon",            Abandon,      Operators, Any,    Own,        Nothing, No,                  None;
    Run = 35,              "run",                Cluster,      Operators, Any,    All,        Nothing, No,                  None;
}

impl Kind {
    /// Returns the class, fixed for each kind.
    pub const fn class(self) -> Class {
        self.row().class
    }

    /// Returns whether observers can evaluate it by their probes. Only operators vote on the
    /// others.
    pub const fn has_probe(self) -> bool {
        matches!(self.row().voters, Voters::Observers)
    }

    /// Returns whether its target must be `member:<id>`, the form that rules depend on (*floor*).
    pub const fn acts_on_a_member(self) -> bool {
        matches!(self.row().targets, Targets::Member)
    }

    /// Returns its effect on a member's process and data.
    pub const fn touch(self) -> Touch {
        self.row().touch
    }

    /// Returns whether its target is away while the action runs, and no longer.
    pub const fn disturbs(self) -> bool {
        matches!(self.row().outage, Outage::Brief)
    }

    /// Returns whether its target is out until it is brought back, or for its TTL.
    pub const fn takes_out(self) -> bool {
        matches!(self.row().outage, Outage::Begins)
    }

    /// Returns the kind whose outage it ends.
    pub const fn ends_outage_of(self) -> Option<Self> {
        if let Outage::Ends(kind) = self.row().outage { Some(kind) } else { None }
    }

    /// Returns whether it is the undo of a kind that takes its target out: an unban or an unisolation.
    pub(crate) fn lifts_a_restriction(self) -> bool {
        self.ends_outage_of().is_some_and(|restriction| restriction.row().undo == Some(self))
    }

    /// Returns whether it is a ban or an unban, which every agent of the cluster enforces.
    pub const fn changes_bans(self) -> bool {
        matches!(self, Self::BanPeer | Self::UnbanPeer)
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
        matches!(self.class(), Class::Local | Class::Cluster) && !matches!(self, Self::Run)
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
        assert_eq!(Kind::ALL.len(), 36);
    }

    #[test]
    fn the_kinds_that_restart_a_chain_node_are_weighed_as_restarts() {
        for kind in [Kind::Restart, Kind::ResetPeers, Kind::ForceViewChange] {
            assert_eq!(kind.touch(), Touch::Restart, "{kind}");
        }
    }

    #[test]
    fn nothing_irreversible_is_ever_automatic() {
        for kind in Kind::ALL {
            let class = kind.class();
            assert_eq!(
                kind.may_be_automatic(),
                (class == Class::Local || class == Class::Cluster) && *kind != Kind::Run,
                "{kind}"
            );
        }
    }

    #[test]
    fn each_class_has_the_expected_number_of_kinds() {
        let count = |class| Kind::ALL.iter().filter(|kind| kind.class() == class).count();
        assert_eq!(count(Class::Local), 8);
        assert_eq!(count(Class::Cluster), 18);
        assert_eq!(count(Class::Irreversible), 9);
        assert_eq!(count(Class::Abandon), 1);
        assert_eq!(count(Class::Charter), 0);
    }

    #[test]
    fn eight_kinds_have_no_probe() {
        let unprobed = Kind::ALL.iter().filter(|kind| !kind.has_probe()).count();
        assert_eq!(unprobed, 8);
    }
}
