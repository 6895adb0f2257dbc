//! Tells the kinds of stall apart, and chooses the validators whose restart can end one.
//!
//! A validator that has committed never changes its view. Once too few others are left for a block of
//! their own, some of them must return to that view, and only a restart takes them back.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_member::text::list;

use super::nodes::quorum;
use super::traffic::{Commit, turn};

/// A validator's node, by its agent's reading or else by its messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    Down,
    Behind,
    Level,
    /// It is at the height, but its agent knows a cause that no view change removes.
    Idle,
    /// It has the overdue block, and so takes no part in this round.
    Ahead,
}

/// A validator's consensus, as this agent sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Activity {
    Active,
    /// It has stopped, or its messages do not arrive. Only its own agent can tell which.
    Silent,
    /// There is no listener, and the own node has logged nothing from it.
    Unlogged,
    Unknown,
}

#[derive(Debug, Clone)]
pub(super) struct Seat {
    pub(super) member: String,
    pub(super) presence: Presence,
    pub(super) activity: Activity,
    pub(super) commit: Option<Commit>,
    /// Whether its key has signed two Commits in one view.
    pub(super) commits_twice: bool,
}

/// The round that does not end.
#[derive(Debug, Clone)]
pub(super) struct Stall {
    pub(super) block: u64,
    /// The validators, in the chain's order.
    pub(super) seats: Vec<Seat>,
    pub(super) has_proposal: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Cure {
    /// A restart of those of these validators whose consensus has stopped.
    Revive(Vec<usize>),
    /// Restarts of these validators, until enough have joined `target`.
    Join { target: Commit, helpers: Vec<usize> },
    /// The validators can end the round by themselves.
    Wait,
    /// The Commits are in several views, and only a guided restart would join the right one.
    Unguided,
    /// No proposal can get enough Commits.
    Locked,
}

impl Cure {
    /// Returns the validators to restart, best first.
    pub(super) fn candidates(&self) -> &[usize] {
        match self {
            Self::Revive(candidates) | Self::Join { helpers: candidates, .. } => candidates,
            Self::Wait | Self::Unguided | Self::Locked => &[],
        }
    }
}

impl Stall {
    pub(super) fn cure(&self) -> Cure {
        let needed = quorum(self.seats.len());
        let free = self.those(|seat| seat.presence == Presence::Level && seat.commit.is_none());
        if self.commits().next().is_none() || self.count_working(&free) >= needed {
            return self.revival(free);
        }
        let helpers = |target: &Commit| -> Vec<usize> {
            // That view's primary would propose anew, or crash on its own old proposal.
            let primary = self.turn(usize::from(target.view));
            free.iter().copied().filter(|at| *at != primary).collect()
        };
        let can_end = |target: &&Commit| self.support(target) + helpers(target).len() >= needed;
        let rank = |it: &&Commit| (self.support(it), it.recovery.is_some(), it.view);
        let Some(target) = self.commits().filter(can_end).max_by_key(rank) else {
            return Cure::Locked;
        };
        if target.recovery.is_none() && self.views().len() > 1 {
            return Cure::Unguided;
        }
        let mut helpers = helpers(target);
        if self.support(target) + self.count_working(&helpers) < needed {
            // Restarting a working one is useless until a silent one has joined.
            helpers.retain(|at| self.seats[*at].activity == Activity::Silent);
        }
        // The primary of a later view may meet its own proposal too, so the latest turn goes first.
        helpers.sort_by_key(|at| {
            (self.seats[*at].activity != Activity::Silent, Reverse(self.turn(*at)))
        });
        if helpers.is_empty() { Cure::Wait } else { Cure::Join { target: target.clone(), helpers } }
    }

    /// Returns whether a plain restart could commit in the wrong view, and so lock the chain for good.
    pub(super) fn needs_guide(&self) -> bool {
        self.views().len() > 1 && !matches!(self.cure(), Cure::Revive(_))
    }

    /// Lists those that may have stopped in the order of their turns. A restarted primary proposes at
    /// once, which helps unless it has proposed before.
    fn revival(&self, mut free: Vec<usize>) -> Cure {
        free.retain(|at| self.seats[*at].activity != Activity::Active);
        free.sort_by_key(|at| (self.has_proposal && self.turn(*at) == 0, self.turn(*at)));
        if free.is_empty() { Cure::Wait } else { Cure::Revive(free) }
    }

    /// Says who is missing and who has committed.
    pub(super) fn describe(&self) -> String {
        let lacks = |activity: Activity| {
            self.those(|it| {
                it.presence == Presence::Level && it.commit.is_none() && it.activity == activity
            })
        };
        let mut groups = vec![
            ("no answer from".to_owned(), self.those(|it| it.presence == Presence::Down)),
            ("behind:".to_owned(), self.those(|it| it.presence == Presence::Behind)),
            ("ahead:".to_owned(), self.those(|it| it.presence == Presence::Ahead)),
            ("not participating:".to_owned(), self.those(|it| it.presence == Presence::Idle)),
            ("no consensus messages from".to_owned(), lacks(Activity::Silent)),
            ("this node has logged no vote of".to_owned(), lacks(Activity::Unlogged)),
            ("two conflicting Commits from".to_owned(), self.those(|it| it.commits_twice)),
        ];
        groups.extend(self.views().into_iter().map(|view| {
            let is_in = |it: &Seat| it.commit.as_ref().is_some_and(|commit| commit.view == view);
            (format!("committed in view {view}:"), self.those(is_in))
        }));
        let mut parts = vec![format!("block {} is overdue", self.block)];
        let groups = groups.iter().filter(|(_, seats)| !seats.is_empty());
        parts.extend(groups.map(|(what, seats)| format!("{what} {}", self.names(seats))));
        parts.join("; ")
    }

    /// Says what is tried, or why nothing is.
    pub(super) fn describe_cure(&self, cure: &Cure) -> String {
        const CHECK: &str =
            "If none follows, see `quorate proposal list` and `quorate decision list`";
        let restart_all = format!(
            "stop all nodes, sentries too, check that none has block {}, and start them",
            self.block
        );
        let offenders = self.those(|it| it.commits_twice);
        let idle = self.those(|it| it.presence == Presence::Idle);
        match cure {
            Cure::Wait | Cure::Locked if !offenders.is_empty() => format!(
                "Nodes that hold a false Commit may be unable to finish the block, and no view change \
                 helps. Stop every node that signs as {}, and bring back any missing validator. \
                 Else {restart_all}",
                self.names(&offenders)
            ),
            Cure::Revive(candidates) => format!(
                "A view change restarts one of {} if its consensus has stopped. {CHECK}, and check \
                 the validators' P2P links",
                self.names(candidates)
            ),
            Cure::Join { target, helpers } => format!(
                "View changes restart {} one at a time, until enough have committed in view {}. {CHECK}",
                self.names(helpers),
                target.view
            ),
            Cure::Wait | Cure::Locked if !idle.is_empty() => format!(
                "No view change would help; `quorate status` gives the cure for {}",
                self.names(&idle)
            ),
            Cure::Wait => "No restart would help, because the validators that answer are at work; \
                           check their P2P links, unless `quorate status` says that their states differ"
                .to_owned(),
            Cure::Unguided => "An unguided restart could join the wrong view; let the agents \
                               connect to their nodes' P2P ports"
                .to_owned(),
            Cure::Locked => format!(
                "No proposal can get enough Commits, so no restart is safe. Bring back any missing \
                 validator. Else {restart_all}"
            ),
        }
    }

    /// Adds the Commits of the own node's log to those that the listener has heard.
    pub(super) fn add_commits(&mut self, logged: &BTreeMap<usize, u8>) {
        for (at, view) in logged {
            if let Some(seat) = self.seats.get_mut(*at) {
                seat.commit.get_or_insert(Commit { view: *view, recovery: None });
            }
        }
    }

    fn those(&self, is: impl Fn(&Seat) -> bool) -> Vec<usize> {
        (0..self.seats.len()).filter(|at| is(&self.seats[*at])).collect()
    }

    fn names(&self, seats: &[usize]) -> String {
        list(seats.iter().map(|at| &self.seats[*at].member))
    }

    fn turn(&self, validator: usize) -> usize {
        turn(self.block, validator, self.seats.len())
    }

    fn count_working(&self, seats: &[usize]) -> usize {
        seats.iter().filter(|at| self.seats[**at].activity != Activity::Silent).count()
    }

    fn commits(&self) -> impl Iterator<Item = &Commit> {
        self.seats.iter().filter_map(|seat| seat.commit.as_ref())
    }

    /// Returns the views in which validators have committed.
    fn views(&self) -> BTreeSet<u8> {
        self.commits().map(|commit| commit.view).collect()
    }

    /// Counts the Commits that are, or may be, for the proposal of `target`.
    fn support(&self, target: &Commit) -> usize {
        let id = |commit: &Commit| commit.recovery.as_ref().map(|it| it.proposal.id);
        let of_view = self.commits().filter(|it| it.view == target.view);
        of_view.filter(|it| id(it).is_none() || id(it) == id(target)).count()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::message::{Proposal, ProposalId};
    use super::super::traffic::Recovery;
    use super::*;

    /// Describes block 28, whose first primary is n1, with a letter for each validator: `w` works,
    /// `s` is silent, `u` is unknown, `d` is down, `l` lags and `x` has sent two Commits. `A` and `B`
    /// have committed to two proposals of view 0 and `C` in view 1; of `0` and `1` only the view is known.
    fn stall(letters: &str) -> Stall {
        let commit = |view: u8, nonce: Option<u64>| {
            let recovery = nonce.map(|nonce| {
                let id = ProposalId { time_ms: 0, nonce };
                let proposal = Proposal { id, transactions: Vec::new() };
                Arc::new(Recovery { payload: Vec::new(), proposal })
            });
            Some(Commit { view, recovery })
        };
        let seat = |(at, letter): (usize, char)| Seat {
            member: format!("n{}", at + 1),
            presence: match letter {
                'd' => Presence::Down,
                'l' => Presence::Behind,
                _ => Presence::Level,
            },
            activity: match letter {
                's' | 'd' | 'l' => Activity::Silent,
                'u' => Activity::Unknown,
                _ => Activity::Active,
            },
            commit: match letter {
                'A' => commit(0, Some(1)),
                'B' => commit(0, Some(2)),
                'C' => commit(1, Some(3)),
                '0' => commit(0, None),
                '1' => commit(1, None),
                _ => None,
            },
            commits_twice: letter == 'x',
        };
        let seats = letters.chars().enumerate().map(seat).collect();
        Stall { block: 28, seats, has_proposal: true }
    }

    #[test]
    fn each_kind_of_stall_gets_its_cure() {
        for (letters, wanted) in [
            ("wwss", "revive n4, n3"),
            ("swsw", "revive n3, n1"),
            ("wswd", "revive n2"),
            ("wuuu", "revive n4, n3, n2"),
            ("wwww", "wait"),
            ("wwld", "wait"),
            ("Awww", "wait"),
            ("AAww", "join view 0: n3, n4"),
            ("AAws", "join view 0: n4, n3"),
            ("00wu", "join view 0: n3, n4"),
            ("Awwd", "join view 0: n2, n3"),
            ("Awss", "join view 0: n3, n4"),
            ("AAAwwww", "join view 0: n4, n5, n6, n7"),
            ("AAAAwww", "join view 0: n5, n6, n7"),
            ("wAAw", "join view 0: n4"),
            ("ACCw", "locked"),
            ("CCAw", "locked"),
            ("CwAC", "join view 1: n2"),
            ("1w01", "unguided"),
            ("ABAw", "join view 0: n4"),
            ("AABB", "locked"),
            ("wAAd", "locked"),
            ("AAAd", "wait"),
        ] {
            let stall = stall(letters);
            let cure = stall.cure();
            let names = stall.names(cure.candidates());
            let found = match cure {
                Cure::Revive(_) => format!("revive {names}"),
                Cure::Join { target, .. } => format!("join view {}: {names}", target.view),
                Cure::Wait | Cure::Unguided | Cure::Locked => format!("{cure:?}").to_lowercase(),
            };
            assert_eq!(found, wanted, "{letters}");
        }
    }

    #[test]
    fn commits_in_several_views_rule_out_a_plain_restart() {
        for letters in ["1w01", "CwAC", "ACwd"] {
            assert!(stall(letters).needs_guide(), "{letters}");
        }
        for letters in ["wwss", "AAww", "ABAw", "01uuuuu"] {
            assert!(!stall(letters).needs_guide(), "{letters}");
        }
    }

    #[test]
    fn a_stall_with_two_commits_of_one_key_is_not_blamed_on_the_links() {
        for letters in ["xAAA", "wwwx", "xAAC"] {
            let stall = stall(letters);
            let (facts, advice) = (stall.describe(), stall.describe_cure(&stall.cure()));
            assert!(facts.contains("two conflicting Commits from n"), "{facts}");
            assert!(advice.contains("Stop every node that signs as n"), "{advice}");
            assert!(advice.contains("none has block 28") && !advice.contains("links"), "{advice}");
        }
        assert!(stall("wwww").describe_cure(&Cure::Wait).contains("P2P links"));
    }

    #[test]
    fn the_description_names_the_missing_and_the_committed() {
        assert_eq!(
            stall("AACsdlw").describe(),
            "block 28 is overdue; no answer from n5; behind: n6; no consensus messages from n4; \
             committed in view 0: n1, n2; committed in view 1: n3"
        );
    }
}
