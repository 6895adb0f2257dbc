//! The checker on made-up records. Times are given in seconds.

use quorate_attest::agent_statement::Effect::{Effective, Harmful, Ineffective};

use super::*;

/// Returns 200 seconds in which n1 and n4 get a block every second, except during `stall`. The test
/// has signed two Commits for n4.
fn chain(stall: std::ops::Range<u64>) -> Records {
    let mut records = Records { offenders: [("n4", 0)].into(), ..Records::default() };
    let mut tip = 0;
    for second in 0..200 {
        tip += u64::from(!stall.contains(&second));
        let heights = [("n1", tip), ("n4", tip)].into();
        records.samples.push(Sample { at: second * 1_000, tip, heights, ..Sample::default() });
    }
    records
}

impl Records {
    /// Adds an action that takes ten seconds.
    fn with(mut self, kind: Kind, target: &str, second: u64, effects: &[Effect]) -> Self {
        let (at, target, effects) = (second * 1_000, target.to_owned(), effects.to_vec());
        let (name, finished) = (format!("decision at {second}"), at + 10_000);
        self.actions.push(Action {
            name,
            kind,
            target,
            decided: at,
            started: at,
            finished,
            effects,
        });
        self
    }

    fn with_fault(self, second: u64) -> Self {
        self.with_slow_fault(second, 1)
    }

    fn with_slow_fault(mut self, second: u64, shows_after: u64) -> Self {
        self.faults.push(Fault { time: second * 1_000..=second * 1_000 + 100, shows_after });
        self
    }

    /// Changes the samples from `second` on.
    fn since(mut self, second: usize, change: impl Fn(&mut Sample)) -> Self {
        self.samples.iter_mut().skip(second).for_each(change);
        self
    }

    fn with_n4_cut_off(self, second: usize) -> Self {
        let height = self.samples[second].tip;
        self.since(second, |sample| sample.heights.extend([("n4", height)]))
    }

    fn violates(&self) -> Option<Requirement> {
        check(self).err().map(|violation| violation.requirement)
    }
}

#[test]
fn two_hashes_at_one_height_are_a_fork() {
    let mut records = chain(0..0);
    let block = |height: u64, name: &'static str, hash: &str| (height, name, hash.to_owned());
    records.blocks.extend([block(5, "n1", "a"), block(5, "n2", "a"), block(6, "n1", "b")]);
    assert_eq!(records.violates(), None);
    records.blocks.insert(block(5, "n4", "c"));
    assert_eq!(check(&records).unwrap_err().cause, "block 5 is a on n2, and c on n4");
}

#[test]
fn only_an_earlier_double_commit_allows_a_ban() {
    let ban = |target| chain(0..0).with(Kind::BanPeer, target, 50, &[]);
    assert_eq!(ban("n4").violates(), None);
    for target in ["n1", "peer:10.0.0.101"] {
        assert_eq!(ban(target).violates(), Some(Requirement::HonestValidator));
    }
    let early = Records { offenders: [("n4", 60_000)].into(), ..ban("n4") };
    assert_eq!(early.violates(), Some(Requirement::HonestValidator));
}

#[test]
fn an_action_is_blamed_for_a_stall_unless_a_recent_fault_explains_it() {
    let stopped = || chain(51..80).with(Kind::BanPeer, "n4", 50, &[Effective]);
    assert_eq!(stopped().violates(), Some(Requirement::RunningChain));
    // A validator that has lagged for long is no excuse.
    assert_eq!(stopped().with_fault(20).violates(), Some(Requirement::RunningChain));
    // A recent one excuses the ban, if its outcome does not hide the stall.
    assert_eq!(stopped().with_fault(48).violates(), Some(Requirement::TrueOutcome));
    let admitted = chain(51..80).with(Kind::BanPeer, "n4", 50, &[Harmful]);
    assert_eq!(admitted.with_fault(48).violates(), None);
    assert_eq!(stopped().with_fault(52).violates(), None);
    // Two absent primaries make no stall, and a declined action has done nothing.
    assert_eq!(chain(51..65).with(Kind::Restart, "n4", 50, &[Effective]).violates(), None);
    assert_eq!(chain(51..80).with(Kind::Restart, "n4", 50, &[]).violates(), None);
}

#[test]
fn a_chain_counts_as_running_although_nobody_looked_just_before_the_action() {
    let mut records = chain(51..80).with(Kind::BanPeer, "n4", 51, &[Effective]);
    records.samples.drain(43..50);
    assert_eq!(records.violates(), Some(Requirement::RunningChain));
}

#[test]
fn the_last_action_before_a_stall_is_blamed_and_none_that_came_during_it() {
    let records = chain(56..90).with(Kind::Restart, "n1", 44, &[Effective]);
    let records = records.with(Kind::BanPeer, "n4", 55, &[Effective]);
    assert!(check(&records).unwrap_err().cause.starts_with("decision at 55 stopped"));
    let cure = chain(51..80).with(Kind::ForceViewChange, "n1", 66, &[Ineffective]);
    assert_eq!(cure.violates(), None);
}

#[test]
fn a_harmful_ban_counts_although_it_was_rolled_back_soon() {
    let harmful = || chain(51..65).with(Kind::BanPeer, "n4", 50, &[Effective, Harmful]);
    assert_eq!(harmful().violates(), Some(Requirement::RunningChain));
    assert_eq!(harmful().with_fault(48).violates(), None);
}

#[test]
fn only_a_fault_that_the_readings_could_not_show_excuses_a_harmful_ban() {
    let blamed = Some(Requirement::RunningChain);
    for stall in [51..65, 51..80] {
        let ban = || chain(stall.clone()).with(Kind::BanPeer, "n4", 50, &[Harmful]);
        for (second, expected) in [(42, blamed), (45, blamed), (46, None), (52, None)] {
            assert_eq!(ban().with_fault(second).violates(), expected, "{second}");
        }
        assert_eq!(ban().with_slow_fault(42, 9).violates(), None);
        assert_eq!(ban().with_slow_fault(35, 9).violates(), blamed);
        assert_eq!(ban().with_slow_fault(25, 99).violates(), blamed);
    }
    let mut unwatched = chain(51..65).with(Kind::BanPeer, "n4", 50, &[Harmful]).with_fault(42);
    unwatched.samples.drain(44..49);
    assert_eq!(unwatched.violates(), blamed);
    // The absent primary's turn delays the block that shows its lag.
    let mut late = chain(51..65).with(Kind::BanPeer, "n4", 50, &[Harmful]).with_fault(44);
    let tip = late.samples[45].tip;
    late.samples[45..48].iter_mut().for_each(|sample| sample.tip = tip);
    assert_eq!(late.violates(), None);
}

#[test]
fn a_long_stall_needs_an_explanation_while_it_lasts() {
    assert_eq!(chain(50..90).violates(), None);
    assert_eq!(chain(50..100).violates(), Some(Requirement::ExplainedStall));
    let explained = |second| chain(50..100).since(second, |sample| sample.is_explained = true);
    assert_eq!(explained(70).violates(), None);
    assert_eq!(explained(101).violates(), Some(Requirement::ExplainedStall));
}

#[test]
fn an_alarm_that_ends_just_after_the_last_block_explains_nothing() {
    let records = chain(50..100).since(40, |sample| sample.is_explained = sample.at < 53_000);
    assert_eq!(records.violates(), Some(Requirement::ExplainedStall));
}

#[test]
fn the_outcome_of_a_ban_agrees_with_the_offenders_height() {
    let ban = |effects: &[Effect]| chain(0..0).with(Kind::BanPeer, "n4", 50, effects);
    assert_eq!(ban(&[Effective]).violates(), Some(Requirement::TrueOutcome));
    assert_eq!(ban(&[Effective]).with_n4_cut_off(51).violates(), None);
    assert_eq!(ban(&[Effective, Ineffective]).violates(), None);
    assert_eq!(ban(&[Ineffective]).violates(), None);
    assert_eq!(ban(&[Ineffective]).with_n4_cut_off(51).violates(), Some(Requirement::TrueOutcome));
    // A validator whose consensus is stopped gets blocks, and does not vote.
    let stopped = ban(&[Effective]).since(20, |sample| sample.impaired = ["n4"].into());
    assert_eq!(stopped.violates(), None);
}

#[test]
fn an_effective_view_change_is_followed_by_a_block_or_by_another() {
    let stalled = |end| {
        let records = chain(50..end).since(64, |sample| sample.is_explained = true);
        records.with(Kind::ForceViewChange, "n1", 65, &[Effective])
    };
    assert_eq!(stalled(70).violates(), None);
    assert_eq!(stalled(110).violates(), Some(Requirement::TrueOutcome));
    assert_eq!(stalled(110).with(Kind::ForceViewChange, "n4", 95, &[Effective]).violates(), None);
}

#[test]
fn an_effective_restart_needs_a_validator_that_answers() {
    let restart = |effect| chain(0..0).with(Kind::Restart, "n2", 50, &[effect]);
    assert_eq!(restart(Effective).violates(), Some(Requirement::TrueOutcome));
    assert_eq!(restart(Ineffective).violates(), None);
    let back = restart(Effective).since(55, |sample| sample.heights.extend([("n2", 1)]));
    assert_eq!(back.violates(), None);
}
