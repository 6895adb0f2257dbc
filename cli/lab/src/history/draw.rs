//! Draws a history from a seed: a past, and then a disaster.

use super::event::Traits;
use super::step::History;
use crate::MEMBERS;

/// A repeatable stream of numbers (SplitMix64). Neighbouring seeds give unrelated streams.
pub(super) struct Dice(pub(super) u64);

impl Dice {
    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) >> 40).unwrap_or_default() % limit
    }

    pub(super) fn happens(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub(super) fn shuffle<T>(&mut self, items: &mut [T]) {
        (1..items.len()).rev().for_each(|at| items.swap(at, self.below(at + 1)));
    }

    /// Picks one of `choices`, and names `A`, `B` and `C` at random among `count` members.
    fn pick(&mut self, choices: &[&str], count: usize) -> String {
        let mut members = MEMBERS;
        self.shuffle(&mut members[..count]);
        let text = choices[self.below(choices.len())].to_owned();
        ["A", "B", "C"]
            .into_iter()
            .zip(members)
            .fold(text, |text, (it, name)| text.replace(it, name))
    }
}

/// Returns the history of `seed`.
pub(super) fn history(seed: u64, traits: Traits) -> Result<History, String> {
    let mut dice = Dice(seed);
    let is_shared = dice.happens(50);
    let count = if dice.happens(12) { traits.members_max } else { 3 };
    let mut past = Vec::new();
    for (percent, mut choices) in episodes(traits, is_shared) {
        // The episodes that name several members are written for three.
        let names_several = |text: &str| ["A B", "n3", "hide"].iter().any(|it| text.contains(*it));
        choices.retain(|text| count == 3 || !names_several(text));
        if dice.happens(percent) && !choices.is_empty() {
            past.push(dice.pick(&choices, count));
        }
    }
    dice.shuffle(&mut past);
    let choices = if count == 5 {
        disasters_of_five(traits, is_shared)
    } else {
        disasters(traits, is_shared)
    };
    let mut disaster = dice.pick(&choices, count);
    let by_hand = if traits.marks_data { "return, by-hand, recover" } else { "return, serve" };
    let ending = dice.pick(&["", "", "watch, serve", "return, serve", by_hand, "recover"], count);
    if traits.has_async && dice.happens(35) {
        past.insert(0, "async".to_owned());
    }
    // After these faults the verdict may name a start, a release or a second choice.
    let is_manual = ["n1 n2 n3", "empty", "older", "hold", "midway-lose"]
        .iter()
        .any(|it| disaster.contains(*it));
    if !traits.fails_over && !is_manual && dice.happens(60) {
        disaster = disaster.replacen("serve", "declare-dead", 1);
    }
    let layout = if is_shared { "shared" } else { "dedicated" };
    let size = if count == 5 { "-five" } else { "" };
    format!("{layout}{size}, {}, doctor, {disaster}, {ending}", past.join(", ")).parse()
}

/// Lists the episodes of a past, each with its chance in percent and its variants.
fn episodes(traits: Traits, is_shared: bool) -> Vec<(usize, Vec<&'static str>)> {
    let mut all = vec![
        (20, vec!["lose A, recover"]),
        (35, vec!["rotate A", "rotate A", "rotate-operator"]),
        (30, vec!["backup"]),
        (22, vec!["damage A, recover", "damage A, recover", "erase A, recover"]),
        (15, vec!["empty A, recover"]),
        (15, vec!["older A, recover"]),
        (if traits.has_foreign_data { 18 } else { 0 }, vec!["foreign A, recover"]),
        (if traits.has_foreign_data { 12 } else { 0 }, vec!["agentless A, foreign A, recover"]),
        (
            25,
            vec![
                "agentless A, crash A, start A, recover",
                "agentless A, crash A, watch, recover",
                "agentless A, empty A, recover",
            ],
        ),
    ];
    if traits.fails_over {
        all.extend([
            (15, vec!["hold standby, recover"]),
            (15, vec!["hide writer standby, recover"]),
            (22, vec!["hang standby, recover", "hang writer, recover"]),
            (15, vec!["lag standby, recover", "cut standby, recover"]),
            (35, vec!["off writer, recover", "lose writer, recover", "cut writer, serve, recover"]),
            (15, vec!["off n1 n2 n3, on, recover"]),
        ]);
    } else {
        all.extend([
            (12, vec!["hold A, recover"]),
            (10, vec!["hide A B, recover"]),
            (22, vec!["hang A, recover"]),
            (15, vec!["lag A, recover", "cut A, recover"]),
            (20, vec!["lose A B, recover", "off A B, recover", "lag C, off A B, recover"]),
            (10, vec!["off n1 n2 n3, on, recover"]),
        ]);
    }
    // The operators of a restore attest that the other coordinators' hosts are off.
    all.push(match (is_shared, traits.fails_over) {
        (false, _) => (
            35,
            vec![
                "erase-coordinators, recover",
                "erase-coordinators, midway-reboot-collected, recover",
                "erase-coordinators, midway-reboot-applied, recover",
            ],
        ),
        (true, false) => (12, vec!["backup, lose A B, erase-coordinators, recover"]),
        (true, true) => (0, Vec::new()),
    });
    if traits.restores_data() {
        all.push((15, vec!["backup-data A, erase n1 n2 n3, recover"]));
    } else if traits.has_backups {
        all.push((25, vec!["backup-data A"]));
    }
    all
}

fn disasters_of_five(traits: Traits, is_shared: bool) -> Vec<&'static str> {
    let loss = match (traits.fails_over, is_shared) {
        (true, _) => "lag standby, lose writer, serve",
        (false, true) => "lag n1, lose n3 n4 n5, serve",
        (false, false) => "lose A B C, serve",
    };
    vec![loss, loss, "off n1 n2 n3 n4 n5, on, serve"]
}

fn disasters(traits: Traits, is_shared: bool) -> Vec<&'static str> {
    if traits.fails_over {
        let mut all = vec![
            "lose writer, serve",
            "lag standby, lose writer, serve",
            "damage writer, serve",
            "cut writer, serve",
            "off n1 n2 n3, on, serve",
            "empty writer, serve",
            "older writer, serve",
        ];
        if !is_shared {
            all.extend([
                "lose writer, midway-crash-coordinators, serve",
                "lose writer, midway-reboot, serve",
            ]);
        }
        return all;
    }
    let mut all = vec![
        "lose A B, serve",
        "lose A B, serve",
        "lag C, lose A B, serve",
        "cut C, lose A B, serve",
        "off A B, serve, damage C, on A, serve",
        "lag C, off n1 n2 n3, on, serve",
        "off n1 n2 n3, on A B, serve",
        "off n1 n2 n3, on C, serve",
        "empty A B, serve",
        "lag C, hold A, lose B, serve",
        "hide A B, lose A B, serve",
        "lose A B, midway-crash-coordinators, serve",
    ];
    if traits.stops_older_majority {
        all.extend(["older A B, serve", "older n1 n2 n3, serve"]);
    }
    if is_shared {
        all.extend([
            "lose A B, midway-reboot-collected, serve",
            "lose A B, midway-reboot-applied, serve",
            "lag C, off A B, midway-reboot-collected, serve",
            "lag C, off A B, midway-reboot-applied, serve",
        ]);
    } else {
        all.extend([
            "lose A B, lose-coordinators, serve",
            "off A B, serve, lose C, on, serve",
            "lose A B, midway-reboot, serve",
            "off A B, midway-lose, serve",
        ]);
    }
    all
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::step::Verb;
    use super::*;

    const QUORUM: Traits = Traits {
        fails_over: false,
        has_backups: true,
        has_foreign_data: true,
        has_async: false,
        marks_data: true,
        stops_older_majority: true,
        members_max: 5,
    };

    #[test]
    fn a_seed_always_gives_the_same_history() {
        assert_eq!(history(7, QUORUM), history(7, QUORUM));
        let different: BTreeSet<String> =
            (0..100).map(|seed| history(seed, QUORUM).unwrap().to_string()).collect();
        assert!(different.len() > 90, "{}", different.len());
    }

    #[test]
    fn every_history_has_a_forecast_and_ends_with_a_recovery() {
        for (fails_over, has_backups) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            for seed in (0..500).chain([u64::MAX]) {
                let drawn = history(seed, Traits { fails_over, has_backups, ..QUORUM }).unwrap();
                assert_eq!(drawn.check_members(), Ok(()));
                let steps = drawn.0;
                assert!(steps[0].is_layout() && steps.last().unwrap().is_recovery());
                assert!(steps.iter().any(|step| step.verb == Verb::Doctor));
                assert!(has_backups || steps.iter().all(|step| step.verb != Verb::BackupData));
                assert!(!fails_over || steps.iter().all(|step| step.verb != Verb::DeclareDead));
            }
        }
    }

    #[test]
    fn no_history_has_damage_that_the_system_cannot_make_or_show() {
        let plain = Traits {
            has_foreign_data: false,
            stops_older_majority: false,
            members_max: 3,
            ..QUORUM
        };
        for step in (0..500).flat_map(|seed| history(seed, plain).unwrap().0) {
            assert!(![Verb::Foreign, Verb::SharedFive, Verb::DedicatedFive].contains(&step.verb));
            assert!(step.verb != Verb::Older || step.members.len() == 1);
        }
    }

    #[test]
    fn each_kind_of_step_is_in_a_tenth_of_the_histories() {
        let all: Vec<History> = (0..2_000).map(|seed| history(seed, QUORUM).unwrap()).collect();
        let kinds = "shared, hang n1, lag n1, damage n1, lose n1, rotate n1, backup, backup-data n1, \
                     erase-coordinators, return, declare-dead, empty n1, older n1, foreign n1, \
                     hold n1, hide n1 n2, agentless n1, by-hand, watch";
        for kind in kinds.parse::<History>().unwrap().0 {
            let count = all.iter().filter(|it| it.0.iter().any(|it| it.verb == kind.verb)).count();
            assert!(count >= 200, "{kind}: {count}");
        }
        for word in ["-five", "midway-", "-collected", "-applied"] {
            assert!(all.iter().filter(|it| it.to_string().contains(word)).count() >= 150, "{word}");
        }
    }
}
