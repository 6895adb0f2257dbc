//! One run: a healthy deployment, the loss of two members, the page, the declaration and the rollback.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use quorate_harness::s3::S3;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::operator::{DONE, NEW_HOSTS, Operators};
use super::receiver::{PAGE, RESOLVED};
use super::report::{Figures, Run};
use super::site::{CLUSTER, LOST, Layout, MEMBERS, Machine, Site};
use super::terminal::Step;
use super::writes::{self, Writers};
use super::{Loss, Options, Scenario, colocated, fake_fence, restored};
use crate::topology::Topology;

/// The age of the deployment at the loss: every rule that favours a new one has run out by then.
pub(super) const AGE: Duration = Duration::from_secs(125);
pub(super) const SETUP_TIMEOUT: Duration = Duration::from_secs(300);
pub(super) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(600);
/// The time for which returned hosts keep their old disks while clients try to write to them. It is longer
/// than facts stay fresh, as an operator's pause between two commands is.
const RETURN_SPAN: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(500);

/// The scenario and faults of one run.
#[derive(Debug, Clone, Copy)]
pub(super) struct Plan {
    scenario: Scenario,
    seed: u64,
    drops_packets: bool,
    kill_leader_after: Option<Duration>,
    old_members_return: bool,
    is_shortened: bool,
}

impl Plan {
    /// Plans run `nth` of a scenario.
    pub(super) fn new(options: &Options, scenario: Scenario, nth: u64) -> Self {
        let seed = options.seed.wrapping_add(nth);
        // The least time that the recovery takes, so that the kill always falls into it.
        let window_ms = match (scenario, options.debug_short_timers) {
            (Scenario::Attested | Scenario::Restored, false) => 65_000,
            (Scenario::Attested | Scenario::Restored, true) => 12_000,
            (Scenario::Stopped | Scenario::Fenced | Scenario::Colocated, _) => 10_000,
        };
        let mut random = DefaultHasher::new();
        seed.hash(&mut random);
        let moment = Duration::from_millis(random.finish() % window_ms);
        let drops = match options.loss {
            Loss::Kill => false,
            Loss::Drop => true,
            Loss::Alternate => nth.is_multiple_of(2),
        };
        Self {
            scenario,
            seed,
            drops_packets: drops && !matches!(scenario, Scenario::Stopped | Scenario::Restored),
            kill_leader_after: (options.kill_leader && scenario != Scenario::Colocated)
                .then_some(moment),
            old_members_return: options.old_members_return,
            is_shortened: options.debug_short_timers,
        }
    }

    /// Plans an attested run with killed hosts and no further fault.
    pub(super) const fn attested() -> Self {
        Self {
            scenario: Scenario::Attested,
            seed: 0,
            drops_packets: false,
            kill_leader_after: None,
            old_members_return: false,
            is_shortened: false,
        }
    }

    /// Plans a run on shared hosts without a further fault.
    pub(super) const fn colocated() -> Self {
        Self { scenario: Scenario::Colocated, ..Self::attested() }
    }

    /// Returns whether the lost members come back on their own hosts, instead of new ones.
    fn keeps_hosts(&self) -> bool {
        match self.scenario {
            Scenario::Attested | Scenario::Fenced | Scenario::Restored => self.old_members_return,
            Scenario::Stopped => true,
            Scenario::Colocated => false,
        }
    }
}

/// Makes one run in a new directory under `directory`.
pub(super) async fn run(plan: Plan, binary: &Path, directory: &Path) -> Run {
    let name = format!("{:?}-{}", plan.scenario, plan.seed).to_lowercase();
    let (figures, error) = match measure(&plan, binary, &directory.join(&name)).await {
        Ok(figures) if figures.keys_lost == 0 && figures.revisions_reused == 0 => {
            (Some(figures), None)
        }
        Ok(figures) => {
            let Figures { keys_lost, revisions_reused, .. } = figures;
            let error = format!("{keys_lost} keys lost, {revisions_reused} revisions reused");
            (Some(figures), Some(error))
        }
        Err(error) => (None, Some(format!("{error:#}"))),
    };
    eprintln!("{name}: {}", error.as_deref().unwrap_or("recovered"));
    let Plan { scenario, seed, drops_packets: dropped_packets, .. } = plan;
    Run { scenario, seed, dropped_packets, figures, error }
}

/// Gives each host a network namespace. Without that right, a plan that needs none runs on loopback.
fn hosts(plan: &Plan, layout: Layout) -> Result<Topology> {
    let created = Topology::namespaces(layout.coordinator_hosts().end);
    if layout == Layout::Shared {
        created.context("shared hosts need network namespaces: run as root, or use --only")
    } else if plan.drops_packets {
        created
            .context("dropping packets needs network namespaces: run as root, or use --loss kill")
    } else {
        Ok(created.unwrap_or_default())
    }
}

async fn measure(plan: &Plan, binary: &Path, root: &Path) -> Result<Figures> {
    let is_colocated = plan.scenario == Scenario::Colocated;
    let layout = if is_colocated { Layout::Shared } else { Layout::Separate };
    let s3 = match plan.scenario {
        Scenario::Restored => {
            let folder = root.with_extension("s3");
            std::fs::create_dir(&folder)?;
            Some(tokio::task::spawn_blocking(move || S3::start(&folder)).await?)
        }
        Scenario::Attested | Scenario::Fenced | Scenario::Stopped | Scenario::Colocated => None,
    };
    // The S3 service listens on loopback.
    let topology = if s3.is_some() { Topology::Loopback } else { hosts(plan, layout)? };
    let mut flags = s3.as_ref().map(restored::init_flags).unwrap_or_default();
    if plan.scenario == Scenario::Fenced {
        flags.extend(fake_fence::install(root)?);
    }
    let site = Site::init(binary, root, topology, layout, &flags).await?;
    if plan.scenario == Scenario::Stopped {
        // Their agents would start the killed members again, and no declaration would be needed.
        LOST.into_iter().try_for_each(|at| site.turn_off_automation(at))?;
    }
    let started = timeout(SETUP_TIMEOUT, start(plan, &site)).await;
    let (mut writers, healthy) = started.context("the deployment did not start in time")??;
    if !plan.is_shortened {
        sleep_until(healthy + AGE).await;
    }
    if s3.is_some() {
        // Every acknowledged key is then in the backup.
        writers.pause().await;
        restored::back_up(&site).await?;
    }
    ensure!(site.receiver.first(PAGE)?.is_none(), "a page was sent before the loss");
    let loss = Instant::now();
    lose(plan, &site)?;
    let lost = Instant::now();
    for at in s3.iter().map(|_| 0).chain(LOST) {
        writers.add(&site.etcd, at, 0);
    }
    let all_vote = matches!(plan.scenario, Scenario::Stopped | Scenario::Fenced);
    let operators = Operators::new(&site, all_vote);
    let recovery = async {
        let written = async { anyhow::Ok((writers.first_after(lost).await?, operators.effort())) };
        let (first, (paged, next)) = tokio::try_join!(written, declare(plan, &site, &operators))?;
        let full_size = Box::pin(grow_back(plan, &site, &operators, next)).await?;
        anyhow::Ok((paged, first, full_size))
    };
    let faulty = async { tokio::try_join!(recovery, kill_leader(plan, &site, loss)) };
    let Ok(recovered) = timeout(RECOVERY_TIMEOUT, Box::pin(faulty)).await else {
        bail!("not recovered in {RECOVERY_TIMEOUT:?}: {}", operators.progress());
    };
    let ((paged, (first_write, first_effort), full_size), leader_killed) = recovered?;
    let (effort, load) = (operators.effort(), std::fs::read_to_string("/proc/loadavg")?);
    // Each of these scenarios is about one kind of evidence.
    ensure!(
        !(all_vote && operators.have_attested()),
        "the operators had to attest that a host is off"
    );
    if paged.is_some() {
        site.receiver.wait_for(RESOLVED).await?;
    }
    let asking_notifications = site.receiver.asking()?;
    let written = writers.stop().await;
    let members = try_join_all((0..MEMBERS.len()).map(|at| site.etcd.keys(at))).await?;
    let old_hosts_return = is_colocated && plan.old_members_return;
    if old_hosts_return {
        Box::pin(colocated::boot_old_hosts(&site)).await?;
    }
    let (keys_lost, revisions_reused) = writes::check(&written, &members);
    if (keys_lost, revisions_reused) == (0, 0) {
        site.delete_hosts()?;
    }
    let seconds = |span: Duration| (span.as_secs_f64() * 10.0).ceil() / 10.0;
    Ok(Figures {
        separate_hosts: matches!(site.topology, Topology::Namespaces(_)),
        age_seconds: seconds(loss - healthy),
        page_seconds: paged.map(|time| seconds(time - loss)),
        first_write_seconds: seconds(first_write - loss),
        full_size_seconds: seconds(full_size - loss),
        leader_killed_seconds: leader_killed.map(|time| seconds(time - loss)),
        commands: first_effort.commands,
        full_size_commands: effort.commands,
        prompts: first_effort.prompts,
        full_size_prompts: effort.prompts,
        load_average: load.split(' ').next().unwrap_or_default().parse()?,
        asking_notifications,
        keys_written: written.len(),
        keys_lost,
        revisions_reused,
        old_hosts_stayed_idle: old_hosts_return.then_some(true),
    })
}

/// Starts everything; returns the first client and the time since which the cluster is whole.
pub(super) async fn start(plan: &Plan, site: &Site) -> Result<(Writers, Instant)> {
    if plan.is_shortened {
        site.shorten_timers().await?;
    }
    let is_colocated = plan.scenario == Scenario::Colocated;
    site.install_operators().await?;
    if !is_colocated {
        site.start_coordinators().await?;
    }
    try_join_all((0..MEMBERS.len()).map(async |at| {
        site.install_host(at).await?;
        if is_colocated {
            let folder = format!("coordinator-{}", at + 1);
            site.copy_from_init(&folder, &site.host(at).join("coordinator")).await?;
            site.start_coordinator_beside(at)?;
        }
        site.start_agent(at)?;
        let start = ["agent", "start-member", "--config", &site.agent_config(at)];
        let end = Instant::now() + SETUP_TIMEOUT / 2;
        loop {
            match site.succeed(Some(at), &start).await {
                // The gate gives up before a new agent has verified a long log.
                Err(why) if why.to_string().contains("GATE_CLOSED") && Instant::now() < end => {
                    sleep(POLL).await;
                }
                started => break started,
            }
        }
    }))
    .await?;
    until_full_size(site).await;
    site.etcd.enable_authentication().await?;
    while plan.scenario == Scenario::Fenced && fake_fence::is_unconfirmed(&site.host(0)) {
        sleep(POLL).await;
    }
    let healthy = Instant::now();
    Ok((Writers::start(&site.etcd).await?, healthy))
}

pub(super) fn lose(plan: &Plan, site: &Site) -> Result<()> {
    site.note("LOSS of n2 and n3")?;
    if plan.scenario == Scenario::Restored {
        site.note("LOSS of n1")?;
        site.power_off(0);
    }
    for at in LOST {
        match (&site.topology, plan.scenario) {
            // The operators attest at once that the hosts are off, or their device reports it.
            (_, Scenario::Colocated | Scenario::Fenced) => {
                if plan.drops_packets {
                    site.topology.set_connected(at, false)?;
                }
                site.power_off(at);
            }
            (Topology::Namespaces(_), _) if plan.drops_packets => {
                site.topology.set_connected(at, false)?
            }
            (_, Scenario::Attested | Scenario::Restored) => site.power_off(at),
            (_, Scenario::Stopped) => site.kill_member(at),
        }
    }
    Ok(())
}

async fn kill_leader(plan: &Plan, site: &Site, loss: Instant) -> Result<Option<Instant>> {
    let Some(delay) = plan.kill_leader_after else { return Ok(None) };
    sleep_until(loss + delay).await;
    site.kill_coordinator(&site.leader().await?)?;
    Ok(Some(Instant::now()))
}

/// Follows the page until the cluster serves. Returns the page's time, and the steps that are printed last.
pub(super) async fn declare(
    plan: &Plan,
    site: &Site,
    operators: &Operators<'_>,
) -> Result<(Option<Instant>, Vec<Step>)> {
    let (paged, first) = if plan.scenario == Scenario::Restored {
        (None, Box::pin(restored::first_step(site)).await?)
    } else {
        let (time, page) = site.receiver.wait_for(PAGE).await?;
        site.note(&format!("PAGE: {}", page.summary))?;
        let first = if plan.scenario == Scenario::Colocated {
            // A lone coordinator may be cut off, so its page names only `status`. This operator knows
            // that the hosts are lost, and types the manual's command.
            Step::on_call(&format!("quorate declare-dead {CLUSTER}"))
        } else {
            Box::pin(operators.read_page(&page.summary, &page.command)).await?
        };
        (Some(time), first)
    };
    if plan.drops_packets {
        // The operators attest that the hosts are off. One that is only cut off still runs.
        LOST.into_iter().for_each(|at| site.power_off(at));
    }
    Ok((paged, Box::pin(operators.follow(vec![first], NEW_HOSTS)).await?))
}

/// Brings both members back by the steps `next`. Returns the time at which all three were voters, and
/// on shared hosts their coordinators too.
async fn grow_back(
    plan: &Plan,
    site: &Site,
    operators: &Operators<'_>,
    mut next: Vec<Step>,
) -> Result<Instant> {
    // Both hosts are prepared together: two old members that return together could form a quorum.
    try_join_all(LOST.map(|at| prepare_host(plan, site, at))).await?;
    if plan.keeps_hosts() {
        next.retain(|step| step.on == Machine::ON_CALL);
    }
    let full_size = async {
        until_full_size(site).await;
        if plan.scenario == Scenario::Colocated {
            colocated::until_three_voters(site).await?;
        }
        anyhow::Ok(Instant::now())
    };
    Ok(tokio::try_join!(full_size, Box::pin(operators.follow(next, DONE)))?.0)
}

/// Gives member `at` a new host with an empty disk, or its old one with a running agent and no data.
async fn prepare_host(plan: &Plan, site: &Site, at: usize) -> Result<()> {
    if plan.drops_packets {
        site.topology.set_connected(at, true)?;
    }
    if !plan.keeps_hosts() {
        site.replace_disk(at)?;
        return site.copy_from_init("quorate.toml", &site.host(at)).await;
    }
    if plan.scenario != Scenario::Stopped {
        site.start_agent(at)?;
    }
    if plan.old_members_return {
        site.expect_closed_gate(at).await?;
        sleep(RETURN_SPAN).await;
    }
    site.move_data_aside(at)
}

/// Waits until every member answers and knows three voters.
async fn until_full_size(site: &Site) {
    for at in 0..MEMBERS.len() {
        while site.etcd.voters(at).await.ok() != Some(MEMBERS.len()) {
            sleep(POLL).await;
        }
    }
}
