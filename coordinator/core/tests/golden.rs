//! Golden scripts: one scenario per file, one line per event, and under it the machine's answer.
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p quorate-core --test golden` rewrites the answers; review
//! reads them. After every event the world checks what must hold always: considering and applying
//! agree, a snapshot restores to the same bytes, a replay of the leaves with every signature
//! verified gives the same ledger, and no deadline asks for itself.
//!
//! `QUORATE_SCRIPTS=A,B` runs only the scripts with A or B in their paths.
//! `QUORATE_FUZZ_CORPUS=FOLDER` writes each script's commands and its last snapshot there, as
//! `apply/` and `snapshot/`: that is where the corpus of `tests/fuzz` comes from.
//! `QUORATE_REPLAY_CORPUS=FILE` writes all commands and their results there, for [`replay`].
//!
//! Lines: `# comment`, `charter <line>` before the log begins, `> [+<ms>] <event>`. Times are
//! written as `+<ms>` since the script's start, proposals and keys by their short names.
//! The rules are the newest, except in the scripts of an upgrade.
//! Every executor passes its preflight at once, unless `open` says `preflight no`.

mod common;
mod replay;

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use common::corpus::{self, Entry};
use common::{CheckLevel, Draft, NETWORK, World, at, origin, times};
use quorate_attest::id::{Digest, JournalInstance, KeyName, ProposalId};
use quorate_attest::leaf::Leaf;
use quorate_attest::operator_statement::Automation;
use quorate_attest::preflight::Purpose;
use quorate_attest::proposal::Proposal;
use quorate_attest::refusal::Cause;
use quorate_attest::vote::{Vote, VoteChoice};
use quorate_core::{Applied, Body, Effect, MachineVersion, Rejection, Request};

#[test]
fn every_golden_script_produces_its_expected_output() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let mut scripts = Vec::new();
    collect(&root, &mut scripts);
    scripts.sort();
    assert!(scripts.len() >= 40, "only {} scripts", scripts.len());
    if let Some(part) = std::env::var_os("QUORATE_SCRIPTS") {
        let parts = part.to_str().expect("text").split(',');
        scripts.retain(|path| parts.clone().any(|part| path.to_string_lossy().contains(part)));
    }
    let failed: Vec<String> = std::thread::scope(|scope| {
        let shares = scripts.chunks(scripts.len().div_ceil(8));
        let threads: Vec<_> =
            shares.map(|share| scope.spawn(|| differences(&root, share))).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("the scripts run")).collect()
    });
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    if let Some(file) = std::env::var_os("QUORATE_REPLAY_CORPUS") {
        record(Path::new(&file), &root, &scripts);
    }
}

#[expect(clippy::disallowed_methods, reason = "a test that was asked for a file")]
fn record(file: &Path, root: &Path, scripts: &[PathBuf]) {
    let scenario = |path: &PathBuf| {
        let name = path.strip_prefix(root).expect("inside").display().to_string();
        let (_, world) = run(&name, &fs::read_to_string(path).expect("a script"));
        (name, world.history)
    };
    fs::write(file, corpus::encode(&scripts.iter().map(scenario).collect())).expect("written");
}

/// Runs `scripts`, and returns the first difference of each that has one.
fn differences(root: &Path, scripts: &[PathBuf]) -> Vec<String> {
    let update = std::env::var_os("UPDATE_GOLDENFILES").is_some();
    let mut failed = Vec::new();
    for path in scripts {
        let text = fs::read_to_string(path).expect("a script");
        let name = path.strip_prefix(root).expect("inside").display().to_string();
        let Ok(answered) = std::panic::catch_unwind(|| run(&name, &text).0) else {
            failed.push(format!("--- {name} failed at its last event above"));
            continue;
        };
        if answered == text {
            continue;
        }
        if update {
            #[expect(clippy::disallowed_methods, reason = "the test rewrites its own scripts")]
            fs::write(path, answered).expect("rewritten");
        } else {
            failed.push(format!("--- {name}\n{}", first_difference(&text, &answered)));
        }
    }
    failed
}

fn collect(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            collect(&path, found);
        } else {
            found.push(path);
        }
    }
}

fn first_difference(want: &str, have: &str) -> String {
    let (mut want, mut have) = (want.lines(), have.lines());
    loop {
        match (want.next(), have.next()) {
            (None, None) => return String::new(),
            (a, b) if a == b => {}
            (a, b) => return format!("  want {}\n  have {}", a.unwrap_or("-"), b.unwrap_or("-")),
        }
    }
}

/// Runs a script and writes it anew with the machine's answers.
fn run(name: &str, text: &str) -> (String, World) {
    let mut script =
        Script { world: World::new(CheckLevel::Everything), nonce: 0, manual: Vec::new() };
    let mut out = String::new();
    for line in text.lines() {
        if let Some(event) = line.strip_prefix("> ") {
            // Shown only if the test fails.
            eprintln!("{name}: {event}");
            let answer = script.event(name, event);
            writeln!(out, "> {event}").expect("text");
            for line in answer.lines() {
                writeln!(out, "  {line}").expect("text");
            }
        } else if line.is_empty() || line.starts_with('#') {
            writeln!(out, "{line}").expect("text");
        } else if let Some(change) = line.strip_prefix("charter ") {
            script.world.charter_changes.push(change.to_owned());
            writeln!(out, "{line}").expect("text");
        } else {
            assert!(line.starts_with("  "), "{name}: {line:?} is no line of a script");
        }
    }
    if let Some(corpus) = std::env::var_os("QUORATE_FUZZ_CORPUS") {
        keep(Path::new(&corpus), name, &script.world);
    }
    (out, script.world)
}

#[expect(clippy::disallowed_methods, reason = "a test that was asked for files")]
fn keep(corpus: &Path, name: &str, world: &World) {
    let name = name.replace('/', "-");
    let mut commands = Vec::new();
    for Entry { command, .. } in &world.history {
        commands.extend(u32::try_from(command.len()).expect("short").to_le_bytes());
        commands.extend(command);
    }
    fs::write(corpus.join("apply").join(&name), commands).expect("written");
    fs::write(corpus.join("snapshot").join(&name), world.machine.snapshot()).expect("written");
}

/// What scripts write as `@name` is that name's digest.
const DIGESTS: [&str; 4] = ["first", "second", "power", "other"];

struct Script {
    world: World,
    nonce: u8,
    /// The proposals whose preflights the script submits itself.
    manual: Vec<Proposal>,
}

impl Script {
    fn event(&mut self, name: &str, event: &str) -> String {
        let mut words: Vec<&str> = event.split(' ').collect();
        if let Some(step) = words[0].strip_prefix('+') {
            self.world.now += step.parse::<u64>().expect("milliseconds");
            words.remove(0);
        }
        if let Some(step) = words[0].strip_prefix('-') {
            self.world.now -= step.parse::<u64>().expect("milliseconds");
            words.remove(0);
        }
        let answer = match words[0] {
            "deadline" => match self.world.machine.next_deadline() {
                Some(time) => format!("{time}"),
                None => "none".to_owned(),
            },
            "show" => {
                let id = self.world.id(words[1]);
                match self.world.machine.standing(self.world.time(), &id) {
                    Some(standing) => standing.to_string(),
                    None => "not open".to_owned(),
                }
            }
            "remedy" => {
                let body = self.body(name, &words[1..]);
                let applied = self.world.machine.consider(self.world.time(), &body);
                let rejection = applied.outcome.expect_err("a rejection");
                format!("{}: {}", rejection.reason(), rejection.remedy().unwrap_or("-".to_owned()))
            }
            "admit" => {
                let body = self.body(name, &words[1..]);
                let admitted = self.world.machine.admit(&body);
                let refused = |it: Rejection| format!("{} {it}", it.reason());
                admitted.map_or_else(refused, |()| "admitted".to_owned())
            }
            "consider" => {
                let before = self.world.machine.state_hash();
                let body = self.body(name, &words[1..]);
                let applied = self.world.machine.consider(self.world.time(), &body);
                assert_eq!(before, self.world.machine.state_hash(), "considering changes nothing");
                written(&applied)
            }
            "heard" => words[1].split('+').map(|by| self.heard(by)).collect(),
            "contradicts" => {
                let Body::Observe(signed) = self.body(name, &words[1..]) else {
                    panic!("{name}: only observations contradict")
                };
                let cluster = signed.statement.cluster.clone();
                let now = self.world.time();
                let grounds = self.world.machine.state().decided_on(&cluster);
                let number = grounds.expect("it runs").number();
                let held = [signed.statement];
                match self.world.machine.contradiction(now, &cluster, number, &held) {
                    Ok(Some(rejection)) => rejection.to_string(),
                    Ok(None) => "no".to_owned(),
                    Err(unknown) => unknown.to_string(),
                }
            }
            "request" => {
                let body = self.body(name, &words[2..]);
                let request = Request {
                    id: [words[1].parse().expect("an id"); 16],
                    caller: common::key_name("operator", "ana"),
                    digest: Digest::of(words[2..].join(" ").as_bytes()),
                };
                written(&self.world.apply_request(body, Some(request)))
            }
            _ => {
                let body = self.body(name, &words);
                let mut applied = self.world.apply(body);
                self.world.pass_preflights(&mut applied, &self.manual);
                written(&applied)
            }
        };
        self.shorten(&answer)
    }

    /// Makes an agent heard without any news of the members, and returns what that brings about.
    fn heard(&mut self, by: &str) -> String {
        let name = common::key_name("agent", by);
        let cluster = self.world.charter().agent(&name).expect("an agent").cluster.to_string();
        let latest = self.world.machine.state().observations().latest(&name);
        let sequence = latest.map_or(1, |it| it.sequence.get() + 1);
        let version = format!("version={}", MachineVersion::SUPPORTED.0);
        let applied = self.world.apply(self.world.observe(&cluster, by, sequence, 0, &[&version]));
        written(&applied).replace("observed\n", "")
    }

    /// Short names for what is long and says nothing.
    fn shorten(&self, answer: &str) -> String {
        let mut answer = answer.to_owned();
        for (name, proposal) in &self.world.proposals {
            answer = answer.replace(&proposal.id().to_string(), name);
        }
        answer = answer.replace(&origin().to_string(), "ORIGIN");
        for role in ["agent", "operator", "coordinator"] {
            answer = answer.replace(&format!("{NETWORK}/{role}/"), "");
        }
        for instance in 0..8_u8 {
            let long = JournalInstance::from_bytes([instance; 16]).to_string();
            answer = answer.replace(&format!("process {long}"), &format!("process {instance}"));
            answer = answer.replace(&long, &format!("journal-{instance}"));
        }
        for name in DIGESTS {
            answer = answer.replace(&Digest::of(name.as_bytes()).to_string(), &format!("@{name}"));
        }
        times::relative(&answer)
    }

    fn body(&mut self, name: &str, words: &[&str]) -> Body {
        let world = &self.world;
        let option = |key: &str| words.iter().position(|word| *word == key).map(|at| words[at + 1]);
        match words {
            ["found"] => Body::Found(world.first_charter()),
            ["open", alias, kind, target, "by", by, rest @ ..] => {
                let mut draft = Draft::new(kind, target, by);
                options(&mut draft, rest);
                if !world.proposals.contains_key(*alias) {
                    self.nonce += 1;
                    let proposal = world.draft(&draft, self.nonce);
                    self.manual.extend(option("preflight").map(|_| proposal.clone()));
                    self.world.proposals.insert((*alias).to_owned(), proposal);
                }
                Body::Open(self.world.proposals[*alias].clone())
            }
            ["vote", alias, verdict, by, ..] => {
                let verdict: VoteChoice = verdict.parse().expect("a verdict");
                match option("expires") {
                    None => world.vote(alias, verdict, &by.split('+').collect::<Vec<_>>()),
                    Some(expires) => {
                        let mut vote = Vote::on(&world.proposals[*alias], verdict);
                        vote.expires = at(expires.parse().expect("milliseconds"));
                        Body::Vote(common::signer(by).signed(vote))
                    }
                }
            }
            ["veto", alias, by] => world.veto(alias, by),
            ["veto", alias, by, "jointly"] => world.joint_veto(alias, by),
            ["observe", by, sequence, facts @ ..] => {
                let cluster = world.charter().agent(&common::key_name("agent", by));
                let cluster = cluster.map_or("c".to_owned(), |line| line.cluster.to_string());
                let number = |key| option(key).map_or(0, |ms| ms.parse().expect("milliseconds"));
                let age: i64 = number("age") - number("ahead");
                let facts: Vec<&str> = facts
                    .iter()
                    .take_while(|word| !["age", "ahead"].contains(word))
                    .copied()
                    .collect();
                world.observe(&cluster, by, sequence.parse().expect("a number"), age, &facts)
            }
            ["forge", by, sequence, facts @ ..] => {
                world.forge(by, sequence.parse().expect("a number"), facts)
            }
            ["claim", by, number, "journal", instance, sequence, ..] => world.claim(
                option("cluster").unwrap_or("c"),
                by,
                number.parse().expect("a number"),
                instance.parse().expect("an instance"),
                sequence.parse().expect("a sequence"),
                option("process").map_or(0, |nonce| nonce.parse().expect("a nonce")),
            ),
            ["report", alias, number, by, answer, effect] => {
                world.report(alias, by, number.parse().expect("a number"), answer, effect)
            }
            ["report", alias, number, by, answer, effect, "unrecorded"] => {
                let number = number.parse().expect("a number");
                world.report_without_record(alias, by, number, answer, effect)
            }
            _ => self.signed_body(name, words),
        }
    }

    /// What operators and coordinators sign, and the entries nobody signs.
    fn signed_body(&mut self, name: &str, words: &[&str]) -> Body {
        let world = &self.world;
        let option = |key: &str| words.iter().position(|word| *word == key).map(|at| words[at + 1]);
        match words {
            ["override", rule, alias, by, ..] => {
                let lasts = option("for").map_or(600_000, |ms| ms.parse().expect("milliseconds"));
                let body =
                    world.override_of(rule, alias, lasts, &by.split('+').collect::<Vec<_>>());
                if let (Some(name), Body::Override(signed)) = (option("successor"), &body) {
                    let successor = signed.statement.successor(&world.proposals[*alias]);
                    self.world.proposals.insert(name.to_owned(), successor.expect("a successor"));
                }
                body
            }
            ["act", act, subject, by, ..] => {
                let subject = self.subject(act, subject);
                let files = option("files").map(|files| files.parse().expect("a number"));
                let body = world.act(option("cluster").unwrap_or("c"), act, &subject, files, by);
                let (Some(reason), Body::Act(signed)) = (option("reason"), &body) else {
                    return body;
                };
                let mut statement = signed.statement.clone();
                statement.reason = reason.replace('_', " ").parse().expect("a reason");
                Body::Act(common::signer(by).signed(statement))
            }
            ["pause", cluster, by, ..] => {
                let until = option("for").map(|ms| ms.parse().expect("milliseconds"));
                world.pause(cluster, Automation::Paused, until, by)
            }
            ["run", cluster, by] => world.pause(cluster, Automation::Running, None, by),
            ["amend", by, change @ ..] => {
                let changes: Vec<_> =
                    change.split(|it| *it == "and").map(|it| it.join(" ")).collect();
                world.amendment(&changes, &by.split('+').collect::<Vec<_>>())
            }
            ["refuse", number, cause, by] => {
                let cause: Cause = cause.parse().expect("a cause");
                let number = number.parse().expect("a number");
                world.refusals("c", number, cause, &by.split('+').collect::<Vec<_>>())
            }
            ["continue", number] => Body::Continue {
                cluster: "c".parse().expect("a cluster"),
                number: number.parse().expect("a number"),
            },
            ["cancel", number] => Body::Cancel {
                cluster: "c".parse().expect("a cluster"),
                number: number.parse().expect("a number"),
            },
            ["support", coordinator, version] => Body::Support {
                coordinator: coordinator.parse().expect("an id"),
                version: MachineVersion(version.parse().expect("a version")),
            },
            ["preflight", alias, by, result, loss, purpose @ ..] => {
                let purpose = if purpose.is_empty() { Purpose::Opened } else { Purpose::DryRun };
                world.preflight(&world.proposals[*alias], by, (*result, *loss), purpose)
            }
            ["position", by, position, "at", ms] => {
                world.position(by, position.parse().expect("a number"), ms.parse().expect("a time"))
            }
            ["tick"] => Body::Tick,
            other => panic!("{name}: {other:?} is no event"),
        }
    }

    fn subject(&self, act: &str, subject: &str) -> String {
        match act {
            "ack" if !subject.contains('.') => self.world.id(subject).to_string(),
            "enrol" => {
                let (agent, instance) = subject.split_once('+').expect("agent+journal");
                let agent: KeyName = common::key_name("agent", agent);
                let instance =
                    JournalInstance::from_bytes([instance.parse().expect("a journal"); 16]);
                format!("{agent}+{instance}")
            }
            _ => subject.to_owned(),
        }
    }
}

/// `executors a,b`, `param <line with _ for blanks and @name for a digest>`, `incident i`, `expires ms`, `cluster d`.
fn options(draft: &mut Draft, words: &[&str]) {
    for pair in words.chunks(2) {
        let [key, value] = pair else { panic!("{words:?}: an option has a value") };
        match *key {
            "executors" => {
                draft.executors =
                    value.split(',').filter(|id| !id.is_empty()).map(String::from).collect();
            }
            "param" => draft.params.push(match value.split_once('@') {
                Some((line, named)) => {
                    format!("{}{}", line.replace('_', " "), Digest::of(named.as_bytes()))
                }
                None => value.replace('_', " "),
            }),
            "incident" => draft.incident = (*value).to_owned(),
            "expires" => draft.expires = value.parse().expect("milliseconds"),
            "cluster" => draft.cluster = (*value).to_owned(),
            "preflight" => {}
            other => panic!("{other} is no option"),
        }
    }
}

/// The answer, and what left the machine.
fn written(applied: &Applied) -> String {
    let mut text = match &applied.outcome {
        Ok(outcome) => format!("{outcome}\n"),
        Err(rejection) => format!("{} {rejection}\n", rejection.reason()),
    };
    for effect in &applied.effects {
        match effect {
            Effect::Leaf { index, bytes } => {
                writeln!(text, "leaf {index} {}", leaf_line(bytes)).expect("text");
            }
            Effect::Raise(alarm) => writeln!(text, "raise {alarm}").expect("text"),
        }
    }
    text
}

fn leaf_line(bytes: &[u8]) -> String {
    match Leaf::parse(bytes).expect("a leaf") {
        Leaf::Charter(signed) => format!("charter, epoch {}", signed.statement.epoch),
        Leaf::Decision(decision) => {
            let id: ProposalId = decision.proposal.id();
            let by: Vec<&str> =
                decision.votes.lines.iter().map(|line| line.name.as_str()).collect();
            let continues =
                decision.continues.map_or(String::new(), |number| format!(" continues {number}"));
            format!(
                "decision {} {} {} {id}{continues}, from {} until {}, by {}",
                decision.token(),
                decision.proposal.kind,
                decision.proposal.target,
                decision.not_before,
                decision.expires,
                by.join(" ")
            )
        }
        Leaf::Void(void) => match void.superseding() {
            Some((_, successor)) => {
                format!("void {} {} by {successor}", void.cause, void.proposal.id())
            }
            None => format!("void {} {}, {}", void.cause, void.proposal.id(), void.detail),
        },
        Leaf::Outcome(outcome) => {
            let report = &outcome.report.statement;
            format!(
                "outcome {} by {}: {}, {}",
                outcome.number, outcome.agent, report.answer, report.effect
            )
        }
        Leaf::Evidence(evidence) => format!("evidence {} {}", evidence.kind, evidence.key.name()),
        Leaf::Override(signed) => format!("override {}", signed.statement.rule),
        Leaf::Pause(signed) => format!("automation {}", signed.statement.automation),
        Leaf::Act(signed) => format!("act {}", signed.statement.act),
        Leaf::Incarnation(_) => "incarnation".to_owned(),
    }
}
