//! Operators who run one command, and then those that its output names.
//!
//! They add only what no output can know: the answers to prompts, a new host's address, and their own
//! paths. They read reports as JSON lines. All machines share one directory, so no file is copied.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use quorate_ops::files::{AGENT_CONFIG, COORDINATOR_CONFIG};
use serde::Deserialize;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::Command;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::sleep;

use super::site::{MEMBERS, SURVIVOR, Site};

/// The stage at which the cluster serves again, and still lacks its dead members.
pub(super) const NEW_HOSTS: &str = "new-hosts";
/// The stage at which nothing is left to do.
pub(super) const DONE: &str = "done";
/// The operator who is paged, and who runs the steps that any operator may run.
const ON_CALL: &str = "ana";
/// The flag with which operators attest that hosts are off, and stay off until the survivor has started.
const STAYS_OFF: &str = "--stays-off";
/// The operators give up after this many commands.
const COMMANDS_MAX: usize = 24;
const POLL: Duration = Duration::from_millis(200);

/// A report of `quorate declare-dead`.
#[derive(Debug, Deserialize)]
struct Report {
    stage: String,
    summary: String,
    waits: bool,
    next: Vec<Step>,
}

/// The machine on which a step runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Place {
    #[default]
    Operator,
    Survivor,
    Host,
    NewHost,
}

/// A printed command, and where to run it.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Step {
    on: Place,
    /// The operator or the member.
    name: Option<String>,
    /// The files that it needs.
    copy: Vec<String>,
    command: String,
    arguments: Vec<String>,
    /// The flags that answer its prompts.
    answers: Vec<String>,
    #[serde(default)]
    optional: bool,
}

impl Step {
    /// Returns the step in which the operator on call runs `command`, which has no quoted word. One with
    /// a coordinator's configuration runs on the survivor.
    pub(super) fn typed(command: &str) -> Self {
        let arguments = command.split(' ').map(str::to_owned).collect();
        let on =
            if command.ends_with(COORDINATOR_CONFIG) { Place::Survivor } else { Place::Operator };
        Self { on, command: command.to_owned(), arguments, ..Self::default() }
    }

    pub(super) fn answered(self, answers: Vec<String>) -> Self {
        Self { answers, ..self }
    }

    /// Returns the step as it is when the old hosts are back: no new host runs it or sends it a file.
    pub(super) fn without_new_hosts(self) -> Option<Self> {
        if self.on == Place::NewHost { None } else { Some(Self { copy: Vec::new(), ..self }) }
    }

    fn is_of_operator_on_call(&self) -> bool {
        self.on == Place::Operator && self.name.as_deref().is_none_or(|name| name == ON_CALL)
    }

    /// Returns the index of its host, or `None` for an operator's machine.
    fn host(&self) -> Result<Option<usize>> {
        match self.on {
            Place::Operator => Ok(None),
            Place::Survivor => Ok(Some(SURVIVOR)),
            Place::Host | Place::NewHost => {
                let at = MEMBERS.iter().position(|name| self.name.as_deref() == Some(*name));
                at.map(Some).with_context(|| format!("`{}` names no member's host", self.command))
            }
        }
    }
}

impl Report {
    /// Returns the steps to take. An optional one is taken only if it is a vote and `all_vote`.
    fn due(self, all_vote: bool) -> Vec<Step> {
        let takes_all = all_vote && self.stage == "vote";
        self.next.into_iter().filter(|step| takes_all || !step.optional).collect()
    }
}

/// The end of one command.
struct Ended {
    status: ExitStatus,
    /// The report with which it ended.
    report: Option<Report>,
    stderr: String,
}

/// The operators of a site.
pub(super) struct Operators<'a> {
    site: &'a Site,
    /// Whether the third operator votes too, which ends a veto window.
    all_vote: bool,
    typed: RefCell<Vec<String>>,
    summary: RefCell<String>,
    have_attested: Cell<bool>,
}

impl<'a> Operators<'a> {
    pub(super) fn new(site: &'a Site, all_vote: bool) -> Self {
        let (typed, summary, have_attested) = Default::default();
        Self { site, all_vote, typed, summary, have_attested }
    }

    /// Returns whether any of them has given its word that a host is off.
    pub(super) fn have_attested(&self) -> bool {
        self.have_attested.get()
    }

    /// Returns the commands typed so far.
    pub(super) fn typed(&self) -> Vec<String> {
        self.typed.borrow().clone()
    }

    /// Describes how far they have come, for an error message.
    pub(super) fn progress(&self) -> String {
        format!("they ran {:?}, and last read {:?}", self.typed.borrow(), self.summary.borrow())
    }

    /// Returns the guided command that a page's `command` is, or that it prints.
    pub(super) async fn look(&self, command: &str) -> Result<String> {
        const GUIDE: &str = "quorate declare-dead ";
        if command.starts_with(GUIDE) {
            return Ok(command.to_owned());
        }
        self.typed.borrow_mut().push(command.to_owned());
        let words = Vec::from_iter(command.split(' ').skip(1));
        // Coordinators that are electing a leader give no advice.
        loop {
            let output = self.site.run(None, &words).await?;
            let printed = [output.stdout, output.stderr].concat();
            let page = String::from_utf8_lossy(&printed);
            if let Some(cluster) =
                page.split(GUIDE).nth(1).and_then(|rest| rest.split(['`', ' ', '\n']).next())
            {
                let guide = format!("{GUIDE}{cluster}");
                let on_survivor = format!("{guide} --config {COORDINATOR_CONFIG}");
                return Ok(if page.contains(&on_survivor) { on_survivor } else { guide });
            }
            sleep(POLL).await;
        }
    }

    /// Takes the steps `first` and all that they lead to, until no command runs any more. The operator on
    /// call must then be at `stage`; returns the steps that follow it.
    pub(super) async fn follow(&self, first: Vec<Step>, stage: &str) -> Result<Vec<Step>> {
        let (requests, mut requested) = unbounded_channel::<Step>();
        let mut running: FuturesUnordered<_> =
            first.into_iter().map(|step| self.take(step, &requests)).collect();
        let (mut begun, mut last) = (BTreeSet::new(), None);
        loop {
            tokio::select! {
                biased;
                Some(step) = requested.recv() => {
                    // A command that waits names a step again whenever another one is done.
                    if begun.insert((step.on, step.name.clone(), step.command.clone())) {
                        running.push(self.take(step, &requests));
                    }
                }
                ended = running.next() => match ended {
                    Some(report) => last = report?.or(last),
                    None => break,
                },
            }
        }
        let last = last.filter(|report| report.stage == stage);
        let last =
            last.with_context(|| format!("no step leads to {stage}: {}", self.progress()))?;
        Ok(last.due(false))
    }

    /// Takes a step, and then in turn those with which it ends. The steps that a command waits for go to
    /// `requests`. Returns the report at which the operator on call pauses, if it is among these.
    async fn take(&self, first: Step, requests: &UnboundedSender<Step>) -> Result<Option<Report>> {
        let (mut steps, mut pause) = (VecDeque::from([first]), None);
        while let Some(step) = steps.pop_front() {
            let Some(report) = Box::pin(self.run(&step, requests)).await? else { continue };
            if ![NEW_HOSTS, DONE].contains(&report.stage.as_str()) {
                steps.extend(report.due(self.all_vote));
            } else if step.is_of_operator_on_call() {
                pause = Some(report);
            }
        }
        Ok(pause)
    }

    /// Runs one step once its files exist, and returns the report with which it ends.
    ///
    /// Without a terminal, a prompt is a refusal that names its answers. Giving them is part of the same
    /// command.
    async fn run(&self, step: &Step, requests: &UnboundedSender<Step>) -> Result<Option<Report>> {
        while !step.copy.iter().all(|file| self.site.has_file(file)) {
            sleep(POLL).await;
        }
        ensure!(self.typed().len() < COMMANDS_MAX, "the commands do not end: {}", self.progress());
        self.typed.borrow_mut().push(step.command.clone());
        let host = step.host()?;
        let words = self.words(step, host);
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        if let (Some(at), [role, "run", "--config", config]) = (host, words.as_slice()) {
            self.site.start_new_daemon(at, role, config)?;
            return Ok(None);
        }
        let mut ended = self.spawn(host, &words, &step.answers, requests).await?;
        if let Some(answers) = missing_answers(&ended.stderr) {
            ended = self.spawn(host, &words, &answers, requests).await?;
        }
        let Ended { status, report, stderr } = ended;
        match report {
            Some(report) if report.stage == "failed" => bail!("{}", report.summary),
            None if !status.success() => bail!("`{}` ended with {status}: {stderr}", step.command),
            // A run that needs another command first ends with a report, and with a code other than 0.
            report => Ok(report),
        }
    }

    /// Returns the words after `quorate`, with the address and the paths of the step's host.
    fn words(&self, step: &Step, host: Option<usize>) -> Vec<String> {
        let (site, words) = (self.site, step.arguments.iter().skip(1));
        let Some(at) = host else { return words.cloned().collect() };
        let own = |word: &String| match word.as_str() {
            AGENT_CONFIG => site.agent_config(at),
            COORDINATOR_CONFIG => site.coordinator_config(at),
            "HOST" => site.topology.host(at),
            other => other.replace("HOST:PORT", &site.etcd.address(at)),
        };
        let mut words: Vec<String> = words.map(own).collect();
        if words.iter().any(|word| word == "--join") {
            words.extend(["--into".to_owned(), site.host(at).display().to_string()]);
        }
        words
    }

    /// Runs `quorate` to its end, and sends the steps that it waits for to `requests`.
    async fn spawn(
        &self,
        host: Option<usize>,
        words: &[&str],
        answers: &[String],
        requests: &UnboundedSender<Step>,
    ) -> Result<Ended> {
        let mut words = words.to_vec();
        words.extend(["-o", "jsonl"]);
        // The operators know that no lost host boots before the cluster serves.
        words.extend(
            answers.iter().map(|it| if it == "--powered-off" { STAYS_OFF } else { it.as_str() }),
        );
        self.have_attested.set(self.have_attested() || words.contains(&STAYS_OFF));
        let typed = format!("quorate {}", words.join(" "));
        self.site.note(&format!("$ {typed}"))?;
        let mut command = Command::from(self.site.command(host, &words));
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
        let mut lines = BufReader::new(child.stdout.take().context("no pipe")?).lines();
        let mut errors = child.stderr.take().context("no pipe")?;
        let (mut last, mut stderr) = (None, String::new());
        let reports = async {
            while let Some(line) = lines.next_line().await? {
                self.site.note(&format!("from {typed}\n{line}"))?;
                let Some(report) = report_in(&line)? else { continue };
                self.summary.replace(report.summary.clone());
                if report.waits {
                    for step in report.due(self.all_vote) {
                        requests.send(step)?;
                    }
                } else {
                    last = Some(report);
                }
            }
            anyhow::Ok(())
        };
        tokio::try_join!(reports, async { anyhow::Ok(errors.read_to_string(&mut stderr).await?) })?;
        let status = child.wait().await?;
        self.site.note(&format!("{status} of {typed}\n{stderr}"))?;
        Ok(Ended { status, report: last, stderr })
    }
}

/// Parses a line of output, unless it is that of another command than `declare-dead`.
fn report_in(line: &str) -> Result<Option<Report>> {
    let value: Value = serde_json::from_str(line).unwrap_or_default();
    if value.get("stage").is_none() {
        return Ok(None);
    }
    serde_json::from_value(value).with_context(|| format!("not a report: {line}"))
}

/// Returns the flags that a refusal for want of a confirmation asks for.
fn missing_answers(stderr: &str) -> Option<Vec<String>> {
    let failure: Value = serde_json::from_str(stderr.lines().next_back()?).ok()?;
    let error = failure.get("error").filter(|error| error["reason"] == "NOT_CONFIRMED")?;
    Some(error["metadata"]["flags"].as_str()?.split(' ').map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_optional_step_is_taken_only_as_the_third_vote() {
        let step = |name: &str, optional: bool| {
            json!({"on": "operator", "name": name, "copy": [], "command": "quorate",
                "arguments": ["quorate"], "answers": [], "optional": optional})
        };
        let names = |stage: &str, all_vote: bool| {
            let next = [step("ben", false), step("chen", true)];
            let line = json!({"stage": stage, "summary": "", "waits": true, "next": next});
            let steps = report_in(&line.to_string()).unwrap().unwrap().due(all_vote);
            steps.into_iter().filter_map(|step| step.name).collect::<Vec<_>>()
        };
        assert_eq!(names("vote", false), ["ben"]);
        assert_eq!(names("vote", true), ["ben", "chen"]);
        assert_eq!(names("sign-plan", true), ["ben"]);
    }

    #[test]
    fn only_a_missing_confirmation_is_answered() {
        let answers = |reason: &str| {
            let error = json!({"reason": reason, "metadata": {"flags": "--suspend --confirm=kv"}});
            missing_answers(&format!("progress\n{}\n", json!({"error": error})))
        };
        assert_eq!(answers("NOT_CONFIRMED").unwrap(), ["--suspend", "--confirm=kv"]);
        assert_eq!(answers("USAGE"), None);
    }
}
