//! The status page: the verdicts, what is in force, the members, the coordinators, and the advice.

use quorate_attest::charter::Version;
use quorate_attest::reading::Cause;
use quorate_attest::run;
use quorate_ops::advice::{Condition, Recovery, Restriction, Step, Survivor};
use quorate_ops::upgrade;
use quorate_proto::pb::v1::{
    AgentState, ClusterReading, ClusterStatus, GetStatusResponse, MemberReading, MemberState,
    MemberStatus, Override, ServiceState,
};
use quorate_proto::planner::{Caution, FirstStep, in_context};
use serde::Serialize;

use super::settlement::{OpenSettlement, Unheard};
use super::{automation, decision, last, lasts, read_line, readings, short, verdict, word};
use crate::output::{Paper, Tone, View};

fn draw_attention(paper: &mut Paper, status: &GetStatusResponse) {
    for alarm in &status.alarms {
        paper.toned(Tone::Bad, format!("✖ {}: {}", alarm.name, alarm.message));
    }
    if !status.pauses.is_empty() {
        automation::draw_pauses(paper, &status.pauses, &status.clusters);
    }
}

fn draw_unacknowledged(paper: &mut Paper, status: &GetStatusResponse) {
    if status.unacknowledged.is_empty() {
        return;
    }
    let count = status.unacknowledged.len();
    let text = format!("● {count} unacknowledged: quorate decision ack DECISION --comment …");
    paper.toned(Tone::Warn, text);
    let rows = status.unacknowledged.iter().map(|one| decision::row(paper, one)).collect();
    paper.table(&decision::HEADER, rows);
    if status.more_unacknowledged {
        paper.line("and older ones: quorate decision list --unacknowledged");
    }
}

/// Returns what a member that answers its probe fails to do, by its reading and the verdict.
fn shortfall(
    paper: &Paper,
    member: &MemberStatus,
    read: Option<&ClusterReading>,
) -> Option<String> {
    let verdict = read?.verdict.as_ref()?;
    let is_down = verdict.state() == ServiceState::NotServing
        && !matches!(verdict.cause.parse(), Ok(Cause::TwoWriters | Cause::WrongData));
    if is_down {
        return Some(paper.tone(Tone::Bad, "(not serving)"));
    }
    let is_idle = MemberReading::of(member, read).participating == Some(false);
    is_idle.then(|| paper.tone(Tone::Warn, "(not participating)"))
}

/// Returns a member's current health. A released coordinator sends only the state that the rules see.
fn shown_state(member: &MemberStatus) -> i32 {
    if member.health() == MemberState::Unspecified { member.state } else { member.health }
}

fn condition_cell(conditions: &[&Condition], member: &MemberStatus) -> String {
    match conditions.iter().find(|it| it.member == member.member) {
        Some(Condition { condition, cause: Some(cause), .. }) => format!("{condition}: {cause}"),
        Some(Condition { condition, .. }) => (*condition).to_owned(),
        None => "unknown".to_owned(),
    }
}

fn draw_cluster(
    paper: &mut Paper,
    cluster: &ClusterStatus,
    read: Option<&ClusterReading>,
    restrictions: &[Restriction],
    conditions: &[Condition],
) {
    let token = if cluster.token.is_empty() { "none" } else { &cluster.token };
    paper.heading(format_args!(
        "Cluster {} ({})  token {token}  proposals {}",
        cluster.name, cluster.adapter, cluster.open_proposals
    ));
    let own: Vec<_> = restrictions.iter().filter(|one| one.cluster == cluster.name).collect();
    let bans = read.map(|read| read.bans.as_slice()).unwrap_or_default();
    match &cluster.action {
        Some(action) => automation::draw_action(paper, action),
        None if own.is_empty() && bans.is_empty() => paper.line("no remediation in effect"),
        None => {}
    }
    for one in own {
        paper.toned(Tone::Warn, format!("● {}. To end that:", one.summary));
        paper.line(format_args!("  {}", one.command));
    }
    readings::draw_bans(paper, bans);
    read.into_iter().for_each(|read| readings::draw_backup(paper, read));
    if !cluster.survivor.is_empty() {
        let text = format!("only {} may start alone", cluster.survivor);
        paper.toned(Tone::Warn, text);
    }
    read.into_iter().for_each(|read| readings::draw_attention(paper, read));
    let is_known = |state: i32| state != i32::from(MemberState::Unspecified);
    super::stale_facts(
        paper,
        cluster.members.iter().any(|member| is_known(shown_state(member))),
        cluster.members.iter().filter_map(|member| super::ms(member.seen.as_ref())).max(),
    );
    // A system that gives no readings would have four columns of `unknown`.
    let has_readings =
        cluster.members.iter().any(|it| MemberReading::of(it, read).measured.is_some());
    let conditions = Vec::from_iter(conditions.iter().filter(|it| it.cluster == cluster.name));
    let rows = cluster
        .members
        .iter()
        .map(|member| {
            let state = word!(MemberState, shown_state(member), "MEMBER_STATE_");
            let (sign, tone) = match MemberState::try_from(shown_state(member)) {
                Ok(MemberState::Up) => ("✔", Tone::Good),
                Ok(MemberState::Down | MemberState::Dead) => ("✖", Tone::Bad),
                Ok(MemberState::Unreachable | MemberState::Fenced | MemberState::Unspecified)
                | Err(_) => ("●", Tone::Warn),
            };
            let mut shown = paper.tone(tone, format!("{sign} {state}"));
            if let Some(rest) = shortfall(paper, member, read).filter(|_| tone == Tone::Good) {
                shown = format!("{shown} {rest}");
            }
            let agent = match member.agent_state() {
                AgentState::Silent => {
                    paper.tone(Tone::Warn, format!("{} (silent)", last(&member.agent)))
                }
                AgentState::Live | AgentState::Unspecified => last(&member.agent).to_owned(),
            };
            let state = if member.removed { "- removed".to_owned() } else { shown };
            // An agent reports only changes, so its last fact may be old and still true.
            let seen = super::at(paper, member.agent_heard.or(member.seen).as_ref());
            let mut row =
                vec![member.member.clone(), state, agent, member.tombstoned_by.clone(), seen];
            if has_readings {
                row.extend(readings::cells(&MemberReading::of(member, read)));
            }
            if !conditions.is_empty() {
                row.push(condition_cell(&conditions, member));
            }
            row
        })
        .collect();
    let mut header = vec!["member", "state", "agent", "tombstone", "heard"];
    header.extend(readings::HEADER.into_iter().filter(|_| has_readings));
    header.extend((!conditions.is_empty()).then_some("condition"));
    paper.table(&header, rows);
}

/// Draws hosts that only run actions.
fn draw_hosts(paper: &mut Paper, hosts: &ClusterStatus) {
    let name = if hosts.name == run::HOSTS { String::new() } else { format!(" of {}", hosts.name) };
    let token = if hosts.token.is_empty() { "none" } else { &hosts.token };
    paper.heading(format_args!("Hosts{name}  token {token}  proposals {}", hosts.open_proposals));
    match &hosts.action {
        Some(action) => automation::draw_action(paper, action),
        None => paper.line("no action is running"),
    }
    let row = |host: &MemberStatus| {
        let state = match host.agent_state() {
            AgentState::Live => paper.tone(Tone::Good, "✔ checks in"),
            AgentState::Silent => paper.tone(Tone::Bad, "✖ silent"),
            AgentState::Unspecified => paper.tone(Tone::Warn, "● not heard yet"),
        };
        vec![host.member.clone(), state, super::at(paper, host.agent_heard.as_ref())]
    };
    let rows = hosts.members.iter().map(row).collect();
    paper.table(&["host", "state", "heard"], rows);
}

impl View for GetStatusResponse {
    fn draw(&self, paper: &mut Paper) {
        draw_status(self, &[], &[], &[], paper);
    }
}

fn draw_status(
    status: &GetStatusResponse,
    readings: &[ClusterReading],
    restrictions: &[Restriction],
    conditions: &[Condition],
    paper: &mut Paper,
) {
    read_line(paper, status.read.as_ref());
    readings::draw_agent_alarms(paper, readings);
    draw_attention(paper, status);
    for cluster in &status.clusters {
        let read = readings.iter().find(|it| it.cluster == cluster.name);
        if cluster.guards_nothing() {
            draw_hosts(paper, cluster);
        } else {
            draw_cluster(paper, cluster, read, restrictions, conditions);
        }
    }
    draw_coordinators(paper, status);
    draw_unacknowledged(paper, status);
}

fn draw_coordinators(paper: &mut Paper, status: &GetStatusResponse) {
    let GetStatusResponse { coordinator_id, version, origin, log_size, .. } = status;
    let leader = match status.leader_id {
        0 => paper.tone(Tone::Bad, "✖ none known"),
        id => format!("{id} ({}), term {}", status.leader_address, status.term),
    };
    let percent = match status.store_quota_bytes {
        0 => 0,
        quota => status.store_bytes.saturating_mul(100) / quota,
    };
    let store = format!("{percent} % of {} MiB", status.store_quota_bytes >> 20);
    let head = status.head.as_ref().map_or("no certified head yet".to_owned(), |head| {
        let (signers, time) = (lasts(&head.cosigners), super::at(paper, head.time.as_ref()));
        let (count, needed) = (head.cosigners.len(), head.threshold);
        format!("{} leaves, cosigned by {signers} ({count}/{needed}), as of {time}", head.size)
    });
    paper.heading(format_args!("Coordinators of {origin}"));
    paper.facts(&[
        ("leader", format!("{leader}; answered by {coordinator_id}, version {version}")),
        ("quorum", format!("{} coordinators: {}", status.coordinators, status.safety)),
        ("charter", format!("epoch {}, {}", status.epoch, short(&status.charter_id))),
        ("log", format!("{log_size} leaves, {store}")),
        ("certified", head),
        ("state hash", status.state_hash.clone()),
        ("ledger hash", status.ledger_hash.clone()),
    ]);
}

/// The coordinator's answer, and the recovery advice derived from it.
#[derive(Serialize)]
pub(crate) struct StatusPage {
    /// The answer; its fields stay at the top level of the JSON.
    #[serde(flatten)]
    pub status: GetStatusResponse,
    /// One entry for each cluster that needs an operator.
    pub recovery: Vec<Recovery>,
    /// One entry for each cluster.
    pub readings: Vec<ClusterReading>,
    /// One entry for each member whose agent reports its health.
    pub conditions: Vec<Condition>,
    /// The halts and isolations in force.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restrictions: Vec<Restriction>,
    /// The overrides in force.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<Override>,
    /// The settlement of a restore, while it is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settlement: Option<OpenSettlement>,
    /// The clusters of a recovered log whose agents are all silent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unheard: Option<Unheard>,
    /// The upgrade, while the charter lacks the newest rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<DueUpgrade>,
    /// The caller's `--context`, which suggested commands repeat.
    #[serde(skip)]
    pub context: Option<String>,
}

impl StatusPage {
    /// Drops the other clusters. What concerns the coordinators stays.
    pub(crate) fn keep_only(&mut self, cluster: &str) {
        self.status.clusters.retain(|it| it.name == cluster);
        self.recovery.retain(|it| it.cluster == cluster);
        self.readings.retain(|it| it.cluster == cluster);
        self.conditions.retain(|it| it.cluster == cluster);
        self.restrictions.retain(|it| it.cluster == cluster);
        self.overrides.retain(|it| it.cluster == cluster);
    }
}

/// The reason and the command for raising the rules.
#[derive(Serialize)]
pub(crate) struct DueUpgrade {
    /// Whether nothing is decided meanwhile.
    pending: bool,
    why: String,
    command: String,
}

impl DueUpgrade {
    pub(crate) fn of(status: &GetStatusResponse, context: Option<&str>) -> Option<Self> {
        let version = Version::from_number(status.machine_version).filter(|_| status.epoch > 0)?;
        let (why, command) = (upgrade::notice(version)?, in_context(upgrade::COMMAND, context));
        Some(Self { pending: version < Version::OLDEST_DECIDING, why, command })
    }
}

impl View for StatusPage {
    fn draw(&self, paper: &mut Paper) {
        let context = self.context.as_deref();
        // An open settlement withholds the advice, and comes before any of it.
        let settle = self.settlement.as_ref().map(|_| quorate_ops::settle::COMMAND);
        verdict::draw(paper, &self.readings, settle, context);
        if let Some(DueUpgrade { pending, why, command }) = &self.upgrade {
            let (tone, sign) = if *pending { (Tone::Bad, "✖") } else { (Tone::Warn, "●") };
            paper.toned(tone, format!("{sign} {why}. Each operator runs: {command}"));
        }
        draw_status(&self.status, &self.readings, &self.restrictions, &self.conditions, paper);
        automation::draw_overrides(paper, &self.overrides);
        // Last, where it stays on the screen above the prompt.
        for recovery in &self.recovery {
            let mut own = self.readings.iter().filter(|it| it.cluster == recovery.cluster);
            let step = own.find_map(|it| it.verdict.as_ref()?.first_step());
            draw_recovery(recovery, step == Some(FirstStep::DeclareDead), paper);
            if !matches!(step, Some(FirstStep::DeclareDead | FirstStep::Adopt))
                && recovery.survivors.iter().any(|survivor| survivor.recommended)
                && let Ok(cluster) = recovery.cluster.parse()
            {
                let guide = in_context(&FirstStep::DeclareDead.command(&cluster), context);
                paper.line(format_args!(
                    "If nothing else helps and one member has to go on alone, `{guide}` guides you."
                ));
            }
        }
        self.unheard.iter().for_each(|unheard| unheard.draw(paper));
        self.settlement.iter().for_each(|open| open.draw(paper));
    }
}

/// Draws the advice for a recovery: the damage, the possible survivors, the next steps.
/// If it `has_guide`, the cluster's verdict has named `declare-dead`.
fn draw_recovery(recovery: &Recovery, has_guide: bool, paper: &mut Paper) {
    let (tone, sign) = if recovery.quorum_lost { (Tone::Bad, "✖") } else { (Tone::Warn, "●") };
    let summary = paper.tone(tone, format!("{sign} {}", recovery.summary));
    paper.heading(summary);
    // While every host is there and a cure is known, the declaration is left to its guided command.
    let is_last_resort = |step: &Step| step.cautions.contains(&Caution::LastResort.word());
    let cures = recovery.next.iter().position(is_last_resort).filter(|_| {
        recovery.survivors.iter().all(|it| it.agent_live)
            && recovery.survivors.iter().any(|it| it.recommended)
    });
    if !recovery.survivors.is_empty() && cures.is_none() {
        let rows = recovery
            .survivors
            .iter()
            .map(|survivor| survivor_row(survivor, recovery, paper))
            .collect();
        paper.table(&["survivor", "state", "agent", "last position", "as of", ""], rows);
    }
    if !recovery.next.is_empty() {
        paper.heading("Next");
        if has_guide {
            paper.line(
                "Either run the command at the top, which guides you, or take these steps by hand.",
            );
        }
    }
    let mut said = "";
    for step in recovery.next.iter().take(cures.unwrap_or(usize::MAX)) {
        // Only the first of several steps with one reason has the cautions before it.
        let cautions = said.strip_suffix(&step.why);
        if !cautions.is_some_and(|it| it.is_empty() || it.ends_with('\n')) {
            said = &step.why;
            said.lines().for_each(|line| paper.line(line));
        }
        paper.line(format_args!("  {}", step.command));
    }
}

fn survivor_row(survivor: &Survivor, recovery: &Recovery, paper: &Paper) -> Vec<String> {
    let disk = recovery.disks.get(&survivor.member).copied().unwrap_or_default();
    vec![
        survivor.member.clone(),
        survivor.health.to_owned(),
        if survivor.agent_live { "live" } else { "silent" }.to_owned(),
        survivor.position.clone().unwrap_or_else(|| "unknown".to_owned()),
        super::at(paper, survivor.position_observed.as_ref()),
        if survivor.recommended {
            "recommended"
        } else if survivor.agent_live {
            disk
        } else {
            ""
        }
        .to_owned(),
    ]
}
