//! The scripted operator. It runs the commands that Quorate prints, and makes each attestation true
//! before it signs. It knows the list of hosts and its own acts, and learns the rest from Quorate.

mod advice;
mod coordinators;
mod guided;
mod hosts;
mod joining;
mod members;
mod planned;
mod power;
mod stuck;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use quorate_ops::clock::{ms_of, now_ms, span, timestamp_ms};
use quorate_ops::failure::exit::Exit;
use quorate_proto::pb::v1::{AgentState, DecisionState, ListDecisionsResponse, MemberState};

use self::members::Notes;
use super::checker::Served;
use super::page::Page;
use super::printed::{self, SURVIVOR_DESTROYED};
use super::refusal::Refusal;
use super::testbed::{COMMAND_MAX, Fate, POLL, Testbed};
use super::violation::{Checked, Part, Requirement, Violation};
use crate::{DEPLOYMENT, Host, MEMBERS, OPERATORS, Output, Write, WriteResult};

/// The time for which a refused command is repeated.
const REFUSED_MAX: Duration = Duration::from_secs(60);
/// The time that `status` gets to catch up with the hosts.
const NOTICE_MAX: Duration = Duration::from_secs(30);
/// The time between two lines of progress while the operator waits.
const PROGRESS: Duration = Duration::from_secs(15);
/// The most flags that are added to one command, one refusal after the other.
const AMENDMENTS_MAX: usize = 6;
/// How long a person watches a `--wait` before looking at `status` again.
const WATCH: &str = " --wait=4s";

/// The state that the operator works towards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// The cluster takes writes.
    Serving,
    /// All members and three coordinators run, too.
    Whole,
}

/// An operator at work on one task.
pub(super) struct Operator<'a, 'b> {
    testbed: &'a mut Testbed<'b>,
    began: (Instant, u64),
    limit: Duration,
    /// The time at which it was last called to a fault.
    alerted: u64,
    /// The members whose hosts it has booted or found on, and whose agents have not checked in since.
    expected: BTreeSet<&'static str>,
    /// When each thing was first waited for.
    waits: BTreeMap<String, Instant>,
    /// An acknowledged write that every member has to show.
    marker: Option<Write>,
    /// The newest token whose outcome was looked at.
    reviewed: String,
    /// The decisions that have failed during this task.
    failed: BTreeSet<String>,
    /// The newest refusal or failed decision, and the part of the system that it concerns.
    setback: Option<(String, Option<Part>)>,
    /// The time of its newest attestation that hosts are off.
    attested: Option<u64>,
    /// Its experience with the member on each host.
    notes: BTreeMap<Host, Notes>,
    /// Whether it has tried to re-issue the action that is stuck.
    has_reissued: bool,
    /// The executor's host, which stays off until its action is abandoned.
    stopped_executor: Option<Host>,
    /// The commands that it has shown as progress.
    shown: BTreeSet<String>,
}

impl<'a, 'b> Operator<'a, 'b> {
    pub(super) fn new(testbed: &'a mut Testbed<'b>, limit: Duration) -> Self {
        Self {
            testbed,
            began: (Instant::now(), now_ms()),
            limit,
            alerted: now_ms(),
            expected: BTreeSet::new(),
            waits: BTreeMap::new(),
            marker: None,
            reviewed: String::new(),
            failed: BTreeSet::new(),
            setback: None,
            attested: None,
            notes: BTreeMap::new(),
            has_reissued: false,
            stopped_executor: None,
            shown: BTreeSet::new(),
        }
    }

    /// Follows `status` until `goal` is reached.
    pub(super) fn pursue(&mut self, goal: Goal) -> Checked<Served> {
        loop {
            let status = self.testbed.status();
            if let Ok(page) = &status {
                self.testbed.check_stopped_positions(page)?;
                if self.testbed.interrupt(page)? {
                    self.begin_again();
                    continue;
                }
                self.end_abandon(page)?;
                self.check_join(page)?;
            }
            let has_acted = match &status {
                Err(refusal) => {
                    let failure = Refusal::read(refusal).unwrap_or_default();
                    self.recover_coordinators(refusal, failure.first_command())?
                }
                Ok(page) if !self.is_current(page) => self.follow_alarms(page)?,
                Ok(page)
                    if goal == Goal::Whole && page.is_whole() && self.name_fenced_hosts()? =>
                {
                    true
                }
                Ok(page) => {
                    self.review_outcomes(page)?;
                    if let Some(served) = self.served(page, goal) {
                        return Ok(served);
                    }
                    (goal == Goal::Whole && page.is_calm() && self.power_on()?)
                        || self.follow(page, goal)?
                        || (goal == Goal::Whole && page.is_whole() && self.add_coordinator()?)
                }
            };
            let state = match (goal, &self.marker) {
                (Goal::Serving, _) => "takes no writes",
                (Goal::Whole, None) => "is not back to full size",
                (Goal::Whole, Some(_)) => "has a member that lacks a new write",
            };
            let (spent, limit) = (self.began.0.elapsed(), span(ms_of(self.limit)));
            if spent > self.limit {
                let shown =
                    status.map_or_else(|it| printed::gist(&it), |page| page.lines().join("\n"));
                return Err(
                    self.stuck(format!("the cluster {state} after {limit}. Status:\n{shown}"))
                );
            }
            if self.has_waited("progress", PROGRESS) {
                self.waits.remove("progress");
                let spent = span(ms_of(spent));
                self.testbed.lab.progress(format!("the cluster {state} after {spent} of {limit}"));
            }
            if !has_acted {
                std::thread::sleep(POLL);
            }
        }
    }

    /// Gives the task its whole time again, after a fault in the middle of it.
    fn begin_again(&mut self) {
        self.began.0 = Instant::now();
        self.alerted = now_ms();
        self.waits.clear();
        self.notes.clear();
    }

    /// Returns whether `page` has news of every agent since the alert, and shows the expected ones, or
    /// has had its time for that.
    fn is_current(&mut self, page: &Page) -> bool {
        self.expected.retain(|member| !page.has_agent(member));
        let has_news = page.members().all(|member| match member.agent_state() {
            AgentState::Live => timestamp_ms(member.agent_heard.as_ref()) >= Some(self.alerted),
            AgentState::Silent => member.health() != MemberState::Up,
            AgentState::Unspecified => false,
        });
        if has_news && self.expected.is_empty() {
            self.waits.remove("status");
            return true;
        }
        self.has_waited("status", NOTICE_MAX)
    }

    /// Returns the host of `member`, if `page` shows that its agent runs.
    fn live_host(&self, page: &Page, member: &str) -> Option<Host> {
        self.testbed.lab.host_of(member).filter(|_| page.has_agent(member))
    }

    /// Returns whether `limit` has passed since the first call for `subject`.
    fn has_waited(&mut self, subject: &str, limit: Duration) -> bool {
        self.waits.entry(subject.to_owned()).or_insert_with(Instant::now).elapsed() > limit
    }

    /// Returns what the members hold, if the goal is reached by the clients' account.
    fn served(&mut self, page: &Page, goal: Goal) -> Option<Served> {
        let is_whole = || page.is_whole() && self.testbed.has_all_coordinators();
        if !page.is_calm() || (goal == Goal::Whole && !is_whole()) {
            self.marker = None;
            return None;
        }
        if self.marker.is_none() {
            let writer = self.testbed.writer(&self.testbed.running())?;
            let write = self.testbed.lab.write(writer);
            self.marker = Some(write).filter(|it| it.result == WriteResult::Acknowledged);
        }
        let Write { key, host: writer, began_ms: at, .. } = *self.marker.as_ref()?;
        let hosts = match goal {
            Goal::Serving => vec![writer],
            Goal::Whole => self.testbed.members().into_iter().map(|(_, host)| host).collect(),
        };
        let mut read = self.testbed.read(&hosts);
        read.retain(|_, keys| keys.contains(&key));
        if read.len() < hosts.len() {
            return None;
        }
        let keys = read.remove(&writer)?;
        let name = |host| self.testbed.lab.member(host).unwrap_or_default().to_owned();
        Some(Served {
            at,
            keys,
            others: read.into_iter().map(|(host, it)| (name(host), it)).collect(),
        })
    }

    /// Notes the decisions that have failed. Gives up after a start alone on intact data has failed,
    /// or a second action of another kind that operators approve.
    fn review_outcomes(&mut self, page: &Page) -> Checked {
        if page.is_busy() || page.token() == self.reviewed || page.is_whole() {
            return Ok(());
        }
        let listed =
            self.testbed.lab.query(Host::WORKSTATION, "quorate decision list -o json", COMMAND_MAX);
        let Ok(listed) = serde_json::from_str::<ListDecisionsResponse>(&listed.stdout) else {
            return Ok(());
        };
        page.token().clone_into(&mut self.reviewed);
        for decision in listed.decisions.iter().rev() {
            let is_new = timestamp_ms(decision.time.as_ref()) >= Some(self.began.1);
            let has_failed =
                matches!(decision.state(), DecisionState::Ineffective | DecisionState::Harmful);
            if !is_new || !has_failed {
                continue;
            }
            let part = Part::of(&decision.kind);
            let (kind, target, cause) = (&decision.kind, &decision.target, &decision.cause);
            self.setback = Some((format!("{kind} {target} failed: {cause}"), part));
            let executor =
                decision.executions.first().map(|it| quorate_proto::names::last(&it.agent));
            let host = executor.and_then(|member| self.testbed.lab.host_of(member));
            let is_final = match part {
                // This is the test's verdict on the system, so it may use the truth about the disk.
                Some(Part::Alone) => {
                    self.testbed.interrupted.is_none()
                        && host.is_some_and(|host| self.testbed.is_intact(host))
                }
                Some(Part::Join) => {
                    self.failed.insert(decision.token.clone()) && self.failed.len() > 1
                }
                Some(Part::Start) | None => false,
            };
            if is_final {
                let log = host.and_then(|host| self.testbed.lab.member_log(host));
                return Err(self.stuck(log.unwrap_or_default()));
            }
        }
        Ok(())
    }

    /// Builds the violation for giving up in `situation`.
    fn stuck(&self, situation: String) -> Violation {
        let (setback, part) = self.setback.clone().unwrap_or_default();
        let sentences =
            Vec::from_iter([setback, situation].into_iter().filter(|it| !it.is_empty()));
        Violation { requirement: Requirement::BoundedTime, cause: sentences.join("\n"), part }
    }

    /// Runs a printed command, and repeats it with the flags that its refusals ask for.
    fn run(&mut self, host: Host, printed: &str, limit: Duration) -> Output {
        let verb = format!("{host}: {}", printed.split(" -").next().unwrap_or(printed));
        if self.shown.insert(verb.clone()) {
            self.testbed.lab.progress(verb);
        }
        let mut command = printed.replace(" WHY", " 'recovery test'");
        for operator in OPERATORS {
            command = command.replacen("--key KEY", &key_of(operator), 1);
        }
        let mut output = self.testbed.run(host, &command, limit);
        // A plan is shown before its confirmation is asked for, so nobody has signed it yet.
        if printed::is(printed, "recover plan")
            && !output.is_success()
            && printed::has_heard_no_agent(&output.stderr)
            && let Some(agents) = self.agent_options()
        {
            command = format!("{} {agents}", command.replace("--out ", "--out second-"));
            output = self.testbed.run(host, &command, limit);
        }
        for _ in 0..AMENDMENTS_MAX {
            let mut flags = printed::requested_flags(&output.stderr).into_iter();
            let is_due = |flag: &String| !printed::has_flag(&command, flag) && self.is_true(flag);
            let Some(flag) = flags.find(is_due) else { break };
            let lost = self.testbed.recovered_on.filter(|it| self.testbed.fate(*it) == Fate::Lost);
            if let Some(survivor) = lost.filter(|_| flag == SURVIVOR_DESTROYED) {
                self.testbed.set_fate(survivor, Fate::Destroyed);
            }
            command = format!("{command} {flag}");
            output = self.testbed.run(host, &command, limit);
        }
        // Some plans must be read before they are signed, which takes a second command.
        let is_unsigned = printed::is(printed, "recover plan") && !output.is_success();
        let sign = printed::find(&output.stderr, "sign").filter(|_| is_unsigned);
        sign.map(str::to_owned).map_or(output, |sign| self.run(host, &sign, limit))
    }

    /// Runs a printed command once, and returns its output unless it was refused.
    ///
    /// # Errors
    /// The same command has been refused for too long.
    fn attempt(
        &mut self,
        host: Host,
        printed: &str,
        part: Option<Part>,
    ) -> Checked<Option<String>> {
        let output = self.run(host, &printed.replace(" --wait", WATCH), COMMAND_MAX);
        let text = output.text();
        // A command that hangs or panics prints no error.
        let has_crashed = matches!(output.code, None | Some(101 | 126..));
        let is_refused =
            printed::has_error(&text) && output.code != Some(Exit::WaitTimedOut.code().into());
        // `--wait` also ends with an outcome that is not effective, or with its time limit.
        if output.is_success() || !(has_crashed || is_refused) {
            self.waits.remove(printed);
            return Ok(Some(text));
        }
        let how = if has_crashed {
            output.summary()
        } else {
            format!("was refused: {}", printed::gist(&text))
        };
        self.note_refusal(printed, &how, part).map(|()| None)
    }

    /// Notes `how` a printed command has failed, and pauses. Gives up if it has failed for too long.
    fn note_refusal(&mut self, printed: &str, how: &str, part: Option<Part>) -> Checked {
        self.setback = Some((format!("`{printed}` {how}"), part));
        if self.has_waited(printed, REFUSED_MAX) {
            return Err(self.stuck(String::new()));
        }
        std::thread::sleep(POLL * 2);
        Ok(())
    }

    /// Repeats a printed command until it is accepted, and returns its output.
    fn insist(&mut self, host: Host, printed: &str) -> Checked<String> {
        loop {
            if let Some(text) = self.attempt(host, printed, None)? {
                self.setback = None;
                return Ok(text);
            }
        }
    }

    /// Returns the command for `verb` in the output `text`.
    fn next<'t>(&self, text: &'t str, verb: &str) -> Checked<&'t str> {
        let missing =
            || self.stuck(format!("no `quorate {verb}` is printed in: {}", printed::gist(text)));
        printed::find(text, verb).ok_or_else(missing)
    }

    /// Notes which attestation the accepted command or plan `text` has.
    fn note_attestation(&mut self, text: &str) {
        for event in printed::attestation_events(text) {
            self.testbed.events.insert(event);
            self.attested = Some(now_ms());
        }
    }
}

/// Returns whether the operator attests that the hosts stay off, which `power_on` keeps true. One survivor
/// in three still gets the attestation with the wait; unlike a random choice, that stays the same while a
/// failing history is shortened.
fn attests_staying_off(survivor: Option<&str>) -> bool {
    survivor != Some(MEMBERS[1])
}

/// Returns the option that signs as `operator`.
fn key_of(operator: &str) -> String {
    format!("--key {DEPLOYMENT}/operators/{operator}/key.pem")
}

/// Returns `command` as the second operator types it.
fn by_another(command: &str) -> String {
    format!("{command} --context {}", OPERATORS[1])
}

impl Testbed<'_> {
    /// Returns whether three coordinators' hosts are on. Only the test's verdict uses this.
    fn has_all_coordinators(&self) -> bool {
        self.coordinators.keys().filter(|host| self.lab.is_on(**host)).count() == 3
    }
}
