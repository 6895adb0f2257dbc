//! Measures the board's first paint in headless Chromium, with a long log and a large cluster.
//!
//! The log is filled while the cluster has five members, which is much cheaper. An amendment then
//! adds the others, and each of their scripted agents signs an observation of every member.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use quorate_attest::charter::Charter;
use quorate_harness::board::Board;
use quorate_harness::browser::Browser;
use quorate_proto::pb::v1::AmendCharterRequest;
use serde::Serialize;

use crate::deployment::Deployment;
use crate::figures::MedianRange;
use crate::fill::fill;
use crate::growth::pace;
use crate::history::LEAVES_PER_DECISION;
use crate::leader::certified;
use crate::members::observe;
use crate::report::Machine;
use crate::shape::Shape;
use crate::world::{CLUSTER, World, sign};

const MEMBERS: usize = 200;
/// The members while the log is filled.
const FIRST_MEMBERS: usize = 5;
/// The page loads that are measured.
const LOADS: usize = 9;
/// The limit of the median first paint.
const PAINT_MS_MAX: f64 = 1_000.0;

/// The result of one run. Times are milliseconds from the start of a navigation.
#[derive(Debug, Serialize)]
pub struct Report {
    /// Decisions in the log.
    pub decisions: u64,
    /// Until the page has arrived, for each load.
    pub response_ms: Vec<f64>,
    /// Until the first contentful paint.
    pub paint_ms: Vec<f64>,
    /// Until the first page shows the newest decision as verified, which takes the whole log.
    pub verified_ms: f64,
    /// The machine, as it was before the loads.
    pub machine: Machine,
}

/// Fills a deployment under `directory` with `decisions` decisions, and loads its overview.
pub async fn run(binary: &Path, directory: &Path, decisions: u64) -> Result<Report> {
    ensure!(decisions > 0, "the log needs at least one decision");
    let root = directory.join("board");
    let members = (1..=MEMBERS).map(|at| format!("validator-{at:03}=127.0.0.1:9")).collect();
    let mut deployment = Deployment::of(Shape { members, ..Shape::default() }, binary, &root)?;
    let whole = World::of_directory(&root)?;
    let mut small = World::changed(&root, shrink)?;
    small.agents.truncate(FIRST_MEMBERS);
    let first = small.charter.statement.clone();
    eprintln!("filling two stores with {decisions} decisions");
    let replicas = deployment.replicas()?;
    fill(Arc::new(small), &replicas[..2], pace(decisions)?, decisions).await?;
    eprintln!("growing the cluster to {MEMBERS} members");
    deployment.start_all().await?;
    let epoch = first.epoch.next().context("an epoch")?;
    let next = Charter { epoch, previous: Some(first.id()), ..whole.charter.statement.clone() };
    let world = World { charter: sign(next, &whole.operators), ..whole };
    let client = deployment.client(deployment.ids())?;
    let amendment = AmendCharterRequest { note: world.charter.to_bytes(), ..Default::default() };
    client.amend_charter(amendment).await?;
    for id in deployment.ids() {
        certified(&client, id, decisions * LEAVES_PER_DECISION + 2).await?;
    }
    observe(&deployment, &world).await?;
    let report = tokio::task::block_in_place(|| load(binary, &root, decisions))?;
    deployment.stop_all().await?;
    Ok(report)
}

/// Leaves only the first members in a charter.
fn shrink(charter: &mut Charter) -> Result<()> {
    charter.member.truncate(FIRST_MEMBERS);
    charter.agent.truncate(FIRST_MEMBERS);
    let is_address = |rule: &str| rule.starts_with("member-") || rule.starts_with("probe-");
    charter.rule.retain(|line| !is_address(line.rule.as_str()));
    for line in charter.rule.iter_mut().filter(|line| line.rule.as_str() == "min-healthy") {
        line.value = "3".parse()?;
    }
    Ok(())
}

fn load(binary: &Path, root: &Path, decisions: u64) -> Result<Report> {
    let board = Board::serve(binary, &root.join("config.toml"), &[], &root.join("board.log"));
    let mut browser = Browser::start(root);
    let (response_ms, paint_ms) = Default::default();
    let machine = Machine::now();
    browser.open(&board.url("/"));
    let badge = browser.badge(CLUSTER, &format!("1.{decisions}"));
    ensure!(badge == "verified", "the newest decision is not verified: {}", browser.text(".badge"));
    let verified_ms = browser.eval("performance.now()").as_f64().context("a time")?;
    let mut report = Report { decisions, response_ms, paint_ms, verified_ms, machine };
    for _ in 0..LOADS {
        // Ends the previous page's updates.
        browser.open("about:blank");
        browser.open(&board.url("/"));
        let mut time = |script: &str| browser.wait(script).as_f64().context("a time");
        report.response_ms.push(time("performance.getEntriesByType('navigation')[0].responseEnd")?);
        report
            .paint_ms
            .push(time("performance.getEntriesByName('first-contentful-paint')[0]?.startTime")?);
        let tiles = browser.eval("document.querySelectorAll('[data-testid=tile]').length");
        ensure!(tiles == MEMBERS, "the page shows {tiles} members");
    }
    browser.screenshot(&root.join("board.png"));
    Ok(report)
}

fn median(times: &[f64]) -> f64 {
    MedianRange::of(times.iter().copied()).map_or(f64::INFINITY, |middle| middle.median)
}

impl Report {
    /// Returns whether the median first paint is within the limit.
    #[must_use]
    pub fn holds(&self) -> bool {
        median(&self.paint_ms) <= PAINT_MS_MAX
    }

    /// Prints the figures.
    pub fn print(&self, out: &mut impl Write) -> io::Result<()> {
        writeln!(out, "{}", self.machine)?;
        writeln!(
            out,
            "the overview at {} decisions and {MEMBERS} members, {LOADS} loads",
            self.decisions
        )?;
        for (name, times) in [("page received", &self.response_ms), ("first paint", &self.paint_ms)]
        {
            let slowest = times.iter().copied().fold(0.0, f64::max);
            writeln!(
                out,
                "{name:<16} median {:>6.0} ms, slowest {slowest:>6.0} ms",
                median(times)
            )?;
        }
        writeln!(out, "log verified     after  {:>6.0} ms", self.verified_ms)?;
        writeln!(out, "limit of the median first paint: {PAINT_MS_MAX} ms")
    }
}
