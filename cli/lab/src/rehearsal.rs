//! Rehearses the start alone or the promotion of this host's real member, on a copy of its data.
//!
//! The agent's unit forbids namespaces and mounts, so root runs this beside it:
//!
//! ```text
//! real host:  plan ─► copy                                 record
//! mirror:               └─► read, before ─► start ─► after ──┘
//! ```

mod mirror;
mod reads;
mod rights;

use std::fmt::Display;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use quorate_member::host::cause_lines;
use quorate_node::app::rehearsal::{Kept, STEP_VARIABLE, SandboxPlan, Step};
use quorate_node::config::Config;
use quorate_node::drill::recovery::Outcome;
use rustix::fs::{FlockOperation, flock};
use serde::de::DeserializeOwned;

use self::mirror::Mirror;
use self::reads::Reads;
pub use self::rights::Rights;
use super::process::{self, Output};

const POLL: Duration = Duration::from_millis(100);
/// The lines of a program's output that a failure quotes.
const QUOTED_LINES: usize = 3;

/// Rehearses the recovery of the agent with the configuration file `config`, and stores the outcome for
/// `quorate doctor`. It passes each stage to `say`.
pub fn run(config: &Path, say: &dyn Fn(&str)) -> Outcome {
    rehearse(config, say).unwrap_or_else(Outcome::NotTried)
}

fn cannot<E: Display>(what: &'static str) -> impl Fn(E) -> String {
    move |why| format!("cannot {what}: {why}")
}

fn rehearse(path: &Path, say: &dyn Fn(&str)) -> Result<Outcome, String> {
    if !rustix::process::geteuid().is_root() {
        return Err("only root can build the sandbox; run `sudo quorate drill recovery`".to_owned());
    }
    let path = std::path::absolute(path).map_err(cannot("find the configuration"))?;
    let config = Config::load(&path).map_err(|why| why.to_string())?;
    // Two rehearsals would share the folder of the copies. Nothing else locks this file.
    let lock =
        File::open(&config.tls.certificate).map_err(cannot("open the agent's certificate"))?;
    flock(&lock, FlockOperation::NonBlockingLockExclusive)
        .map_err(|_| "another rehearsal of this member runs; wait for its end")?;
    let agent = Rights::of_agent(&config).map_err(cannot("take the agent's rights"))?;
    let steps = Steps { agent, config: path };
    let plan: SandboxPlan = answer(&steps.run(steps.agent.namespaces.enter(), &Step::Plan))??;

    let member = &config.member;
    let scratch = plan.copies.join(format!(".rehearsal-{}-{member}", config.cluster));
    say(&format!("copying the data of {member} to {}", scratch.display()));
    let mirror =
        Mirror::create(&steps.agent, &plan, &scratch).map_err(cannot("build the sandbox"))?;
    let mut reads =
        Reads::watch(&mirror.root(), &plan.named_files).map_err(cannot("watch the settings"))?;
    say("reading the copy, and preparing it to start alone");
    let before = steps.run(mirror.enter(true), &Step::Before(plan.command.clone()));
    let served = match answer(&before)? {
        Ok(kept) => {
            say("starting the copy alone");
            steps.start(&mirror, &plan, kept, &mut reads)
        }
        Err(why) => Err(why),
    };
    reads.collect();
    let outcome = match served {
        Ok(position) => Outcome::Passed(format!(
            "a copy of {member} {}, and served position {position}",
            if plan.is_promotion { "was promoted" } else { "started alone" }
        )),
        Err(why) if mirror.is_torn => Outcome::NotTried(format!(
            "a step failed, but the data changed while it was copied; repeat this while {member} is \
             stopped: {why}"
        )),
        Err(why) => Outcome::Failed(why),
    };
    drop(mirror);
    let record = Step::Record(outcome.clone(), reads.files);
    if let Err(why) | Ok(Err(why)) =
        answer::<()>(&steps.run(steps.agent.namespaces.enter(), &record))
    {
        say(&format!("`quorate doctor` will not know this result: {why}"));
    }
    Ok(outcome)
}

/// Returns the result that a step has printed, or else the reason why it has none.
fn answer<T: DeserializeOwned>(output: &Output) -> Result<Result<T, String>, String> {
    serde_json::from_str(&output.stdout)
        .map_err(|_| format!("a step gave no result: {}", cause(&output.text())))
}

fn cause(printed: &str) -> String {
    let lines = cause_lines(printed, QUOTED_LINES);
    if lines.is_empty() { "(no output)".to_owned() } else { lines.join(" | ") }
}

struct Steps {
    agent: Rights,
    config: PathBuf,
}

impl Steps {
    /// Runs `step` with the agent's rights, in the place that `command` enters.
    fn run(&self, mut command: Command, step: &Step) -> Output {
        self.agent.assume(&mut command);
        let ran = std::env::current_exe().and_then(|program| {
            command
                .arg(program)
                .args(["drill", "recovery", "--step", "--config"])
                .arg(&self.config);
            command.env(STEP_VARIABLE, serde_json::to_string(step).map_err(io::Error::other)?);
            process::output(&mut command)
        });
        ran.unwrap_or_else(Output::unfinished)
    }

    /// Starts the member, and returns the position that it serves. The mirror has no process afterwards.
    fn start(
        &self,
        mirror: &Mirror,
        plan: &SandboxPlan,
        kept: Kept,
        reads: &mut Reads,
    ) -> Result<u64, String> {
        let ended = thread::scope(|scope| {
            let member = scope.spawn(|| {
                let output =
                    self.run(mirror.enter(plan.is_child), &Step::Start(plan.command.clone()));
                // A member that becomes a daemon exits with 0.
                if !output.is_success() || matches!(answer::<()>(&output), Ok(Err(_))) {
                    mirror.kill();
                }
                output
            });
            let after = scope
                .spawn(|| self.run(mirror.enter(true), &Step::After(plan.command.clone(), kept)));
            while !after.is_finished() {
                reads.collect();
                thread::sleep(POLL);
            }
            mirror.kill();
            member.join().ok().zip(after.join().ok())
        });
        let (member, after) = ended.ok_or("a thread of the rehearsal has panicked")?;
        answer(&member).unwrap_or(Ok(()))?;
        let served =
            answer(&after).unwrap_or_else(|_| Err("the member ended during its start".to_owned()));
        served.map_err(|why| {
            format!("{why}; the member printed: {}", cause(&(member.text() + &mirror.new_logs())))
        })
    }
}
