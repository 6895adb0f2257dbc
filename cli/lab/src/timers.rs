//! The only differences between a history's deployment and what `init` writes: its timers are shorter.

use toml::{Table, Value};

const SKEW_MS: u64 = 500;
const MAX_AGE_MS: u64 = 8_000;
/// The grace period, the veto window, and the quiet time after a storm.
const WAIT_MS: u64 = 2_000;
/// The start window of a decision that expires early.
const START_MS: u64 = 60_000;
/// The deadline of an action in such a window. Only the rest of the window is left for a forensic copy.
const EXECUTE_MS: u32 = 30_000;
const FRESHNESS_MS: u32 = 8_000;
/// How much sooner budgets recover. That of irreversible actions stays, because a second disaster on one
/// day must be able to override it.
const BUDGET_SPEED: u64 = 30;

/// Returns the text of a charter with shorter times.
pub(super) fn charter(text: &str, expires_early: bool) -> String {
    let line = |line: &str| {
        let mut words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        // A time is the last part of its word, as in `50/60000`.
        let mut change = |at: usize, change: &dyn Fn(u64) -> u64| {
            let Some(word) = words.get_mut(at) else { return };
            let (head, time) = word.split_at(word.rfind('/').map_or(0, |slash| slash + 1));
            if let Ok(time) = time.parse() {
                *word = format!("{head}{}", change(time));
            }
        };
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["skew", _] => change(1, &|_| SKEW_MS),
            ["max-age", _] => change(1, &|_| MAX_AGE_MS),
            ["class", ..] => {
                change(6, &|veto| veto.min(WAIT_MS));
                change(7, &|start| if expires_early { start.min(START_MS) } else { start });
            }
            ["budget", _, limited, ..] if limited != "irreversible" => {
                change(4, &|period| period / BUDGET_SPEED);
                change(5, &|cooldown| cooldown / BUDGET_SPEED);
            }
            ["rule", _, "freshness", _] => change(3, &|_| FRESHNESS_MS.into()),
            ["rule", _, "grace" | "storm", _] => change(3, &|wait| wait.min(WAIT_MS)),
            ["rule", _, "retry-cap", _] => change(3, &|memory| memory / BUDGET_SPEED),
            _ => {}
        }
        words.join(" ") + "\n"
    };
    text.lines().map(line).collect()
}

fn set(config: &mut Table, table: &str, values: &[(&str, u32)]) {
    if let Some(table) = config.get_mut(table).and_then(Value::as_table_mut) {
        table.extend(values.iter().map(|(key, value)| ((*key).to_owned(), (*value).into())));
    }
}

/// Changes `coordinator.toml`. Its timers get longer: all hosts share one machine's processors.
pub(super) fn coordinator(config: &mut Table) {
    config.entry("raft").or_insert_with(|| Table::new().into());
    let times = [("heartbeat_ms", 400), ("election_min_ms", 1_500), ("election_max_ms", 2_200)];
    set(config, "raft", &times);
}

/// Changes `agent.toml`.
pub(super) fn agent(config: &mut Table) {
    set(config, "probe", &[("timeout_ms", 1_500), ("freshness_ms", FRESHNESS_MS)]);
    member(config);
}

/// Changes `agent.toml` further, for decisions that expire early.
pub(super) fn early_agent(config: &mut Table) {
    agent(config);
    config.entry("action").or_insert_with(|| Table::new().into());
    set(config, "action", &[("execute_ms", EXECUTE_MS)]);
}

/// Changes the file that describes an agent's member.
pub(super) fn member(config: &mut Table) {
    set(config, "member_process", &[("stable_ms", 2_000)]);
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_times_of_a_charter_change() {
        let lines = [
            ("skew 2000", "skew 500"),
            (
                "class * irreversible 1/2 2 2 60000 600000",
                "class * irreversible 1/2 2 2 2000 600000",
            ),
            ("class * local 1/3 2 0 0 60000", "class * local 1/3 2 0 0 60000"),
            (
                "budget * irreversible 1 86400000 3600000",
                "budget * irreversible 1 86400000 3600000",
            ),
            ("budget db target 4 1800000 0", "budget db target 4 60000 0"),
            ("rule * min-healthy 2", "rule * min-healthy 2"),
            ("rule * storm 50/60000", "rule * storm 50/2000"),
            ("rule * retry-cap 3/5/3600000", "rule * retry-cap 3/5/120000"),
        ];
        for (before, after) in lines {
            assert_eq!(super::charter(before, false), format!("{after}\n"));
        }
        assert_eq!(
            super::charter("class * local 1/3 2 0 0 600000", true),
            "class * local 1/3 2 0 0 60000\n"
        );
    }
}
