//! `quorate system test`: tests a system's disaster recovery, or its everyday events, on throw-away hosts.

use std::time::Duration;

use clap::value_parser;
use quorate_lab::history::{Campaign, CampaignPlan};
use quorate_lab::{Console, Screen, Subject};

use crate::env::Env;
use crate::exit::{CommandResult, Exit};
use crate::output::time::{now_ms, parse_span};
use crate::output::{Format, Printer, View};

/// Arguments of `system test`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  quorate system test my-system.toml
  quorate system test etcd --everyday --events crash,planned-stop
  quorate system test etcd --histories 20 --seed 1 --jobs 2
  quorate system test galera --steps 'dedicated, lag n1, lose n2 n3, recover'
  quorate system test neo --steps 'seven, double-commit n4, banned n4, unban n4, recover'

Without options it runs seven checks: hung member, stale survivor, old member back, rejoin, cold
start, two hosts lost and failing survivor. A chain has its own: stalls, double signers and bans.
The members run in namespaces of their own, and cannot reach this host's data or network. Timers are
short, except with --everyday. It needs no root. Exit code 3: a test failed.")]
pub(crate) struct Args {
    /// A built-in system (etcd, neo or postgres), the name of a shipped system file, or a file
    system: String,
    /// Run this many random histories instead of the checks
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=100_000))]
    histories: Option<u64>,
    /// Seed of the first history; each further one has the next number [default: from the clock]
    #[arg(long, value_name = "S", requires = "histories")]
    seed: Option<u64>,
    /// Run these steps instead of the checks, as a failure prints them
    #[arg(long, value_name = "STEP,…", conflicts_with = "histories")]
    steps: Option<String>,
    /// Play everyday events instead of the checks, and compare with a cluster without Quorate
    #[arg(long, conflicts_with_all = ["histories", "steps"])]
    everyday: bool,
    /// Play only the everyday events with these names
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', requires = "everyday")]
    events: Vec<String>,
    /// Number of deployments to run at a time
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = value_parser!(u16).range(1..=64))]
    jobs: u16,
    /// Time that each recovery may take
    #[arg(long, default_value = "4m", value_name = "SPAN", value_parser = parse_span)]
    within: Duration,
    /// Shorten a failing random history in at most this many further runs; 0 turns that off
    #[arg(long, default_value_t = 12, value_name = "RUNS", requires = "histories")]
    shrink: u16,
    /// Also keep the logs of deployments that pass
    #[arg(long)]
    keep_logs: bool,
    /// Keep the first deployment that fails running, and print how to open a shell on its hosts
    #[arg(long, conflicts_with = "everyday")]
    keep_open: bool,
}

impl Screen for Printer {
    fn progress(&self, line: &str) {
        self.explain(line);
    }

    fn announce(&self, lines: &str) {
        self.say_lines(lines);
    }
}

pub(crate) fn run(args: Args, env: &Env) -> CommandResult {
    let console = Console::new(Box::new(env.printer), args.keep_open);
    let subject = Subject::load(&args.system)?.shown_on(console);
    for warning in subject.as_written().into_iter().flat_map(|file| file.warnings()) {
        env.printer.explain(format!("warning: {warning}"));
    }
    let plan = match (args.steps, args.histories) {
        (Some(steps), _) => CampaignPlan::Steps(steps),
        (None, Some(count)) => {
            CampaignPlan::Random { count, seed: args.seed.unwrap_or_else(now_ms) }
        }
        (None, None) => CampaignPlan::Checks,
    };
    let campaign = Campaign {
        subject: &subject,
        system: &args.system,
        jobs: args.jobs.into(),
        limit: args.within,
        shrink_runs: args.shrink.into(),
        keeps_logs: args.keep_logs,
    };
    let has_passed = if args.everyday {
        let report = campaign.everyday(&args.events, |row| show(env, row))?;
        env.printer.print(&report)?;
        report.has_passed()
    } else {
        let report = campaign.run(plan, |entry| show(env, entry))?;
        env.printer.print(&report)?;
        report.has_passed()
    };
    Ok(if has_passed { Exit::Ok } else { Exit::Negative })
}

/// Prints one result as soon as it is known, unless the output is one document.
fn show(env: &Env, result: &impl View) {
    if env.printer.format() == Format::Table {
        // A broken standard output fails the summary too.
        drop(env.printer.print(result));
    }
}
