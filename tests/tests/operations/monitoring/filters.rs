//! The command line's filters of the log: periods, and mistyped names.

use serde_json::Value;

use super::{Site, eventually};

fn json(site: &Site, command: &str) -> Value {
    serde_json::from_str(&site.succeeds(&format!("{command} -o json"))).expect("JSON")
}

/// Returns one field of each item of a list, and whether the list says that there are more.
fn column(site: &Site, command: &str, field: &str) -> (Vec<String>, bool) {
    let list = json(site, command);
    let items = list["decisions"].as_array().or(list["leaves"].as_array()).expect("a list");
    let values = items.iter().map(|item| item[field].as_str().unwrap_or_default().to_owned());
    (values.collect(), list["nextPageToken"] != "")
}

#[test]
fn a_mistyped_filter_is_named_and_a_correct_one_may_match_nothing() {
    let site = Site::start();
    for (command, correction) in [
        ("decision list --cluster vk", "kv"),
        ("decision list --kind ban", "ban-peer"),
        ("decision list --target n3", "member:n3"),
        ("decision watch --cluster kvv", "kv"),
        ("log entries --cluster kvv", "kv"),
        ("proposal list --kind restrat", "restart"),
    ] {
        let said = site.try_run(command).expect_err(command);
        let suggestion = format!("did you mean `{correction}`?");
        assert!(said.starts_with("exit Some(2)") && said.contains(&suggestion), "{said}");
    }
    let correct = "decision list --cluster kv --kind ban-peer --target member:n3";
    assert_eq!(column(&site, correct, "token"), (Vec::new(), false));
    let reversed = site.try_run("decision list --since 1h --until 2h").expect_err("no period");
    assert!(reversed.contains("the period is empty"), "{reversed}");
}

#[test]
fn decisions_and_entries_are_listed_by_time_also_across_a_reset_of_the_time() {
    let site = Site::start();
    site.amend("charter set budget.local.cooldown=0s");
    for (number, member) in [(1, "n1"), (2, "n2"), (3, "n3")] {
        let id = site.propose_restart(member);
        for operator in ["ana", "ben"] {
            site.succeeds(&format!("vote approve {id} --context {operator}"));
        }
        eventually(|| match column(&site, "log entries --kind outcome", "index").0 {
            outcomes if outcomes.len() == number => Ok(()),
            _ => {
                Err(site.succeeds("decision list") + &site.succeeds(&format!("proposal show {id}")))
            }
        });
        if number == 2 {
            site.amend("charter reset-time");
        }
    }
    let (times, _) = column(&site, "decision list", "time");
    let [third, second, first] = times.as_slice() else { panic!("three decisions: {times:?}") };
    for (options, tokens, has_more) in [
        (format!("--since {second}"), "1.3 1.2", false),
        (format!("--until {second}"), "1.1", false),
        (format!("--since {second} --until {third}"), "1.2", false),
        (format!("--since {first} --limit 2"), "1.3 1.2", true),
        (format!("--until {third} --limit 1"), "1.2", true),
        ("--since 1d".to_owned(), "1.3 1.2 1.1", false),
        ("--until 1d".to_owned(), "", false),
    ] {
        let (found, more) = column(&site, &format!("decision list {options}"), "token");
        assert_eq!((found.join(" ").as_str(), more), (tokens, has_more), "{options}");
    }
    // The log is two charters, two decisions with their outcomes, a charter, and the third pair.
    for (options, indexes, has_more) in [
        (format!("--since {second}"), "4 5 6 7 8", false),
        (format!("--since {second} --until {third}"), "4 5 6", false),
        (format!("--since {second} --limit 1"), "4", true),
        (format!("--since {first} --until {third} --kind decision"), "2 4", false),
        (format!("--since {first} --from 7"), "7 8", false),
    ] {
        let (found, more) = column(&site, &format!("log entries {options}"), "index");
        assert_eq!((found.join(" ").as_str(), more), (indexes, has_more), "{options}");
    }
}
