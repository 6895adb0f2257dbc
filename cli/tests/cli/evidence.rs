//! A recovery is complete with its evidence on a disk: a killed member is restarted by its agent, and
//! what closes the incident, what refuses to, and a file of which no word can be changed.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::support::site::Site;
use crate::support::{quorate, text};

/// Kills a member, and waits until its agent has restarted it and every coordinator has the record.
/// The agents end with it: on a busy machine they would find more to restart.
fn recovered(site: &mut Site) -> String {
    site.guard();
    site.crash_n2();
    site.wait("it is restarted", |site| {
        let shown = site.quorate(&["decision", "show", "1", "-o", "json"]);
        let shown: Value = serde_json::from_str(&shown.out).ok()?;
        (shown["state"] == "DECISION_STATE_EFFECTIVE").then_some(())
    });
    site.certified("2");
    let record = site.wait("every coordinator has the record", |site| {
        (1..=3).map(|id| records(site, id).pop()).collect::<Option<Vec<PathBuf>>>()?.pop()
    });
    site.end_agents();
    let record: Value = serde_json::from_slice(&fs::read(record).expect("a record")).expect("JSON");
    record["incident"].as_str().expect("an incident").to_owned()
}

/// The records that a coordinator holds of the first decision.
fn records(site: &Site, id: u16) -> Vec<PathBuf> {
    let folder = site.prod().join(format!("coordinator-{id}/data/records"));
    let entries = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let of_the_first = |path: &PathBuf| {
        let record = fs::read(path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        record.is_some_and(|record: Value| record["token"] == "1.1")
    };
    entries
        .filter(|path| path.extension().is_some_and(|end| end == "json"))
        .filter(of_the_first)
        .collect()
}

#[test]
fn an_incident_is_closed_with_a_file_that_anybody_verifies_offline() {
    let mut site = Site::new();
    let incident = recovered(&mut site);

    // What cannot be written, or stands in the way, leaves it open.
    let in_the_way = site.write("other.json", "{}\n");
    let below_a_file = in_the_way.join("e.json");
    let error = site.close(&incident, &["--out", text(&below_a_file)]).refused(1, "FILE_FAILED");
    assert_eq!(error["metadata"]["path"], text(&below_a_file), "{error}");
    assert!(error["help"].as_str().is_some_and(|help| help.contains("--out FILE")), "{error}");
    site.close(&incident, &["--out", text(&in_the_way)]).refused(1, "FILE_EXISTS");
    assert_eq!(fs::read(&in_the_way).expect("it is there"), b"{}\n");
    assert_eq!(site.closes(), 0);
    a_lost_record_is_brought_or_answered_for(&site, &incident);
    assert_eq!(site.closes(), 0);

    // Written, read back, verified, and only then signed; a file that says the same is kept.
    let file = site.file("kept").join("evidence.json");
    site.json(&["incident", "show", &incident, "--out", text(&file)]);
    let first = fs::read(&file).expect("the file");
    let answer = site.close(&incident, &["--out", text(&file)]).good();
    let answer: Value = serde_json::from_str(&answer).expect("JSON");
    assert_eq!(fs::read(&file).expect("the file"), first);
    site.certified(answer["leafIndex"].as_str().expect("a leaf"));

    // Offline, with the charter alone; and with the log, which knows of the close.
    let alone = site.verified(&file, &[]);
    assert_eq!((&alone["digest"], &alone["closed"]), (&answer["digest"], &Value::Null));
    let log = site.export();
    let with_log = site.verified(&file, &["--log", text(&log)]);
    assert!(with_log["closed"].as_str().is_some_and(|by| by.ends_with("by ana")), "{with_log}");
    let document: Value = serde_json::from_slice(&first).expect("JSON");
    let outcome = &document["decisions"][0]["outcomes"][0];
    assert_eq!(outcome["effect"], "effective", "{outcome}");
    let record: Value =
        serde_json::from_str(outcome["record"].as_str().expect("a record")).expect("JSON");
    assert!(record["witnessBefore"].is_string() && record["witnessAfter"].is_string(), "{record}");
    assert_eq!(document["recovered"], outcome["recorded"]);

    // Another file than the one it was closed with, though every word of it is true.
    let again = site.file("again.json");
    let without = document["decisions"][0]["certificate"].as_str().expect("a certificate");
    site.wait("newer heads", |site| {
        drop(fs::remove_file(&again));
        site.json(&["incident", "show", &incident, "--out", text(&again)]);
        let newer: Value = serde_json::from_slice(&fs::read(&again).ok()?).ok()?;
        (newer["decisions"][0]["certificate"] != without).then_some(())
    });
    site.verified(&again, &[]);
    site.verify(&again, &["--log", text(&log)]).refused(3, "VERIFICATION_FAILED");

    every_word_matters(&site, &first);
    the_log_judges_across_charters(&site, &file);
}

fn a_lost_record_is_brought_or_answered_for(site: &Site, incident: &str) {
    let held: Vec<PathBuf> = (1..=3).flat_map(|id| records(site, id)).collect();
    let bytes = fs::read(&held[0]).expect("a record");
    held.iter().for_each(|path| fs::remove_file(path).expect("removed"));
    let lost = site.file("lost.json");
    let error = site.close(incident, &["--out", text(&lost)]).refused(1, "UNKNOWN_RECORD");
    let message = error["message"].as_str().unwrap_or_default();
    assert!(message.contains("of n2 on decision 1.1"), "{error}");
    assert!(message.contains("evidence/shop/1-"), "{error}");
    assert!(error["help"].as_str().is_some_and(|help| help.contains("--record FILE")), "{error}");
    assert!(!lost.exists());

    // Its agent still has it.
    let kept = site.prod().join("agent-n2/data/evidence/shop/1-restart.json");
    assert_eq!(fs::read(&kept).expect("the agent's record"), bytes);
    let brought = site.file("brought.json");
    let evidence = ["incident", "show", incident, "--out"];
    let with = |file: &Path, more: &[&str]| {
        site.quorate(&[&evidence[..], &[text(file), "-o", "json"], more].concat())
    };
    with(&brought, &["--record", text(&kept)]).good();
    assert_eq!(site.verified(&brought, &[])["withoutRecords"], Value::Array(Vec::new()));
    let config = site.prod().join("config.toml");
    with(&lost, &["--record", text(&config)]).refused(1, "UNKNOWN_RECORD");

    // The host is gone for ever: an operator says so, in the file.
    with(&lost, &["--without-record", "n2", "--without-record", "n1"]).refused(2, "BAD_ARGUMENT");
    with(&lost, &["--without-record", "n2"]).good();
    let checked = site.verified(&lost, &[]);
    assert_eq!(checked["withoutRecords"][0], "n2 (signed off by ana)", "{checked}");
    for path in held {
        fs::write(path, &bytes).expect("they found it again");
    }
}

/// Changes each word of the file in turn, and leaves out what a list holds.
fn every_word_matters(site: &Site, file: &[u8]) {
    let text = std::str::from_utf8(file).expect("UTF-8");
    let lines: Vec<&str> = text.lines().collect();
    let joined = |lines: &[&str]| lines.join("\n") + "\n";
    let mut forgeries: Vec<(String, String)> = Vec::new();
    for (nth, line) in lines.iter().enumerate() {
        if let Some(other) = another_value(line) {
            let mut all = lines.clone();
            all[nth] = &other;
            forgeries.push((line.chars().take(80).collect(), joined(&all)));
        }
    }
    assert!(forgeries.len() > 30, "{forgeries:?}");
    let begin = lines.iter().position(|line| line.trim() == "\"voters\": [").expect("voters");
    let without = [&lines[..=begin], &lines[begin + 5..]].concat();
    forgeries.push(("a voter".to_owned(), joined(&without)));
    let begin = lines.iter().position(|line| *line == "      \"outcomes\": [").expect("outcomes");
    let end = begin + lines[begin..].iter().position(|line| *line == "      ],").expect("its end");
    let without = [&lines[..begin], &["      \"outcomes\": [],"], &lines[end + 1..]].concat();
    forgeries.push(("the outcomes".to_owned(), joined(&without)));
    forgeries.push(("another form".to_owned(), format!("{text}\n")));
    for (what, forged) in forgeries {
        let path = site.write("forged.json", forged);
        let error = site.verify(&path, &[]).refused(3, "VERIFICATION_FAILED");
        assert!(error["metadata"]["where"].is_string(), "{what}: {error}");
    }
}

/// The same line with another value: one letter or digit of a text, or a text for nothing.
fn another_value(line: &str) -> Option<String> {
    let (key, value) = line.split_once("\": ")?;
    if value.starts_with("null") {
        return Some(format!("{key}\": {}", value.replacen("null", "\"x\"", 1)));
    }
    let text = value.strip_prefix('"')?;
    let text = &text[..text.rfind('"')?];
    let bytes = text.as_bytes();
    let is_plain =
        |at: &usize| bytes[*at].is_ascii_alphanumeric() && (*at == 0 || bytes[at - 1] != b'\\');
    let places: Vec<usize> = (0..bytes.len()).filter(is_plain).collect();
    let at = *places.get(places.len() / 2)?;
    let other = match bytes[at] {
        b'0'..=b'8' | b'a'..=b'y' | b'A'..=b'Y' => char::from(bytes[at] + 1),
        b'9' => '0',
        b'z' => 'a',
        _ => 'A',
    };
    let changed = format!("{}{other}{}", &text[..at], &text[at + 1..]);
    Some(line.replacen(text, &changed, 1))
}

/// A verifier who pins a later charter needs the log for a decision of an earlier one.
fn the_log_judges_across_charters(site: &Site, file: &Path) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("cli/ lies in the root");
    let playbook = root.join("deploy/playbooks/s35-node-crash.toml");
    let next = site.quorate(&["charter", "show", "--next", "--playbook", text(&playbook)]).good();
    let next = site.write("next.charter", next);
    let note = |name: &str| {
        let key = site.prod().join("operators").join(name).join("key.pem");
        let note = quorate(&["sign", "--out", "-", "--key", text(&key), text(&next)]).good();
        site.write(&format!("{name}.note"), note)
    };
    let (ana, ben) = (note("ana"), note("ben"));
    let both = [text(&ana), text(&ben), "--confirm=example.org/prod"];
    let amended = site.json(&[&["submit"][..], &both].concat());
    assert_eq!(amended["charter"]["epoch"], "2", "{amended}");
    site.wait("the amendment in the log", |site| {
        let charters = site.json(&["log", "entries", "--kind", "charter"]);
        (charters["leaves"][1]["certified"] == true).then_some(())
    });
    let verify = |more: &[&str]| {
        quorate(
            &[&["log", "verify", text(file), "--charter", text(&ana), "-o", "json"], more].concat(),
        )
    };
    let error = verify(&[]).refused(3, "VERIFICATION_FAILED");
    assert!(error["help"].as_str().is_some_and(|help| help.contains("--log EXPORT")), "{error}");
    verify(&["--log", text(&site.export())]).good();
}

#[test]
fn an_incident_cannot_be_closed_with_an_open_decision_but_can_after_a_veto() {
    let site = Site::new();
    let drill = |incident: &str| {
        let create = ["proposal", "create", "drill", "member:n1", "--incident", incident];
        let view = site.json(&[&create[..], &["--reason", "to see", "--confirm"]].concat());
        view["proposal"]["id"].as_str().expect("an id").to_owned()
    };
    // Nobody carries it out: it holds the slot.
    let decided = drill("i-1");
    let lift = ["override", "sign", "--rule", "executor-silent", "--reason", "no agents"];
    site.json(&[&lift[..], &["--proposal", &decided]].concat());
    for context in ["ana", "ben"] {
        site.json(&["vote", "approve", &decided, "--context", context]);
    }
    site.certified("2");
    let error = site.close("i-1", &[]).refused(7, "SLOT_BUSY");
    assert_eq!(error["metadata"]["token"], "1.1", "{error}");
    assert_eq!(error["help"], "quorate status --cluster shop");

    let vetoed = drill("i-2");
    site.close("i-2", &[]).refused(2, "BAD_ARGUMENT");
    site.json(&["proposal", "veto", &vetoed, "--reason", "not today", "--context", "ben"]);
    site.certified("3");
    let file = site.file("evidence.json");
    let dry = site.close("i-2", &["--out", text(&file), "--dry-run"]);
    assert!(dry.code == Some(0) && !file.exists(), "{}{}", dry.out, dry.err);
    site.close("i-2", &["--out", text(&file)]).good();
    assert_eq!(site.verified(&file, &[])["voids"], 1);
    let document: Value = serde_json::from_slice(&fs::read(&file).expect("it")).expect("JSON");
    assert_eq!(document["decisions"], Value::Array(Vec::new()));
    assert_eq!(document["voids"][0]["cause"], "vetoed");
}

#[test]
fn an_agent_that_cannot_record_a_vote_raises_an_alarm_and_votes_after_the_repair() {
    let mut site = Site::new();
    site.guard();
    let guards = ["n1", "n2", "n3"].map(|name| {
        let data = site.prod().join(format!("agent-{name}/data"));
        let guard = site.wait("the agent has started", |_| {
            let files = fs::read_dir(&data).ok()?.flatten().map(|entry| entry.path());
            let mut guards =
                files.filter(|path| path.extension().is_some_and(|end| end == "guard"));
            guards.next().filter(|_| data.join("gate.sock").exists())
        });
        fs::write(&guard, "").expect("emptied");
        guard
    });
    site.crash_n2();
    let shows = |site: &Site, command: &[&str], words: &str| {
        let ran = site.quorate(&[command, &["-o", "json"]].concat());
        (ran.code == Some(0)).then(|| ran.out.contains(words))
    };
    let id = site.wait("a restart is proposed", |site| {
        let open: Value =
            serde_json::from_str(&site.quorate(&["proposal", "list", "-o", "json"]).out).ok()?;
        open["proposals"][0]["id"].as_str().map(str::to_owned)
    });
    site.wait("the alarm", |site| shows(site, &["status"], "cannot-vote")?.then_some(()));
    site.wait("a failed vote", |site| {
        let said = site.quorate(&["proposal", "show", &id]).err;
        said.contains("abstains: cannot use the vote guard").then_some(())
    });
    for guard in guards {
        fs::rename(&guard, guard.with_extension("damaged")).expect("moved aside");
    }
    site.wait("that proposal is carried out", |site| {
        let decision = ["decision", "show", "1"];
        (shows(site, &decision, "DECISION_STATE_EFFECTIVE")? && shows(site, &decision, &id)?)
            .then_some(())
    });
    site.wait("the alarm ends", |site| (!shows(site, &["status"], "cannot-vote")?).then_some(()));
}
