//! Draws a chain's history from a seed: its nodes, and two episodes of different kinds.

use super::super::draw::Dice;
use super::step::History;
use crate::VALIDATORS;

/// The kinds of episode, each with its variants. `FEW` are as many validators as the chain can spare,
/// `MANY` are one more, `ONE` is among both, and `OTHER` is among neither.
const EPISODES: [&[&str]; 7] = [
    &["crash ONE", "crash MANY", "lag FEW, crash OTHER"],
    &["stop MANY", "stop MANY", "stop MANY, crash OTHER", "lag FEW, stop OTHER, watch"],
    &["lag FEW, watch", "lag MANY, watch"],
    &["drop", "drop, crash ONE", "split", "split, crash ONE"],
    &["twin ONE"],
    &[
        "double-commit ONE, watch",
        "double-commit ONE, watch, unban ONE",
        "double-commit ONE, watch, crash OTHER",
    ],
    &[
        "double-commit ONE, watch, unban ONE",
        "lag FEW, watch, double-commit OTHER, watch",
        "lag FEW, double-commit OTHER, watch",
    ],
];

/// Returns the history of `seed`.
pub(super) fn history(seed: u64) -> Result<History, String> {
    let mut dice = Dice(seed);
    let (size, count) = if dice.happens(40) { ("seven", 7) } else { ("four", 4) };
    let sentries = ["", "", "-with-sentries", "-with-enforcers"][dice.below(4)];
    let (mut steps, mut kinds) = (vec![format!("{size}{sentries}")], EPISODES);
    dice.shuffle(&mut kinds);
    for variants in kinds.into_iter().take(2) {
        let mut names = VALIDATORS[..count].to_vec();
        dice.shuffle(&mut names);
        let episode = variants[dice.below(variants.len())]
            .replace("FEW", &names[..count / 3].join(" "))
            .replace("MANY", &names[..=count / 3].join(" "))
            .replace("ONE", names[0])
            .replace("OTHER", names[count - 1]);
        steps.push(format!("{episode}, settle"));
    }
    steps.join(", ").parse()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::step::check_members;
    use super::*;

    fn text(seed: u64) -> String {
        history(seed).unwrap().to_string()
    }

    #[test]
    fn a_seed_keeps_its_history() {
        assert_eq!(text(2), "seven-with-sentries, split, crash n6, settle, stop n1 n7 n4, settle");
        assert_eq!(text(3), "four-with-enforcers, twin n3, settle, lag n3, watch, settle");
        assert!(BTreeSet::from_iter((0..100).map(text)).len() > 90);
    }

    #[test]
    fn every_history_names_its_nodes_and_ends_with_a_recovery() {
        for seed in (0..500).chain([u64::MAX]) {
            let history = history(seed).unwrap();
            assert!(history.0[0].is_layout() && history.0.last().unwrap().is_recovery());
            assert_eq!(check_members(&history), Ok(()), "{history}");
        }
    }

    #[test]
    fn fifty_histories_have_each_kind_of_step_five_times() {
        let kinds =
            "four seven sentries enforcers crash stop lag drop split twin double-commit unban";
        for kind in kinds.split(' ') {
            let count = (1..=50).filter(|seed| text(*seed).contains(kind)).count();
            assert!(count >= 5, "{kind}: {count}");
        }
    }
}
