//! Scenes: short scripted simulations, each of which reaches a few safety checks directly.
//!
//! The random simulation finds unforeseen bugs but takes minutes. A scene sets up one state, such as an agent
//! on a restored disk, and runs in a moment. It runs the product's code, draws its random choices from one
//! seed, and is checked by the same [`invariants`](crate::invariants). In reading order:
//!
//! * [`checkers`] collects violations. [`replicas`] are state machines without a network, and [`signers`] write to
//!   them. [`api`] and [`test_agent`] connect a real agent to them. [`coordinators`] run on a simulated network.
//! * One file for each scene of [`ALL`], or for a few related ones.

pub mod api;
pub mod checkers;
pub mod coordinators;
mod dead_answers;
pub mod replicas;
pub mod signers;
pub mod test_agent;
mod view_changes;

mod accepted_loss;
mod adoption;
mod automation;
mod backups;
mod blocked_plan;
mod budget_pressure;
mod by_address;
mod cached_heads;
mod chain_bans;
mod chain_holds;
mod chain_verdict;
mod checks;
mod consent;
mod copied_disk;
mod copies;
mod crash;
mod cut_off;
mod declare_dead;
mod disks;
mod drill_votes;
mod empty_rejoin;
mod everyday;
mod false_exemptions;
mod fast_clocks;
mod fence;
mod flood;
mod foreign_authority;
mod foreign_orders;
mod forgery;
mod former_host;
mod gates;
mod halts;
mod hosts_off;
mod interrupted;
mod invented_host;
mod joining;
mod lagging;
mod late_undo;
mod late_vote;
mod lone_signer;
mod losses;
mod lost_disk;
mod marks;
mod missed_bans;
mod offline;
mod old_majority;
mod old_rules;
mod open_checks;
mod other_adapter;
mod parties;
mod party_rules;
mod proposal_lifecycle;
mod readers;
mod readmission;
mod removed;
mod repeated_restart;
mod replacement;
mod restarts_on_data;
mod restored;
mod revisions;
mod rolled_back;
mod runs;
mod second_choice;
mod settled_writers;
mod settlements;
mod seven_keys;
mod shut_out;
mod silent_executor;
mod start_holds;
mod starts;
mod stops;
mod truncated_facts;
mod two_recoveries;
mod vote_reversal;
mod watched;
mod whole_cluster;
mod wrong_clocks;
mod wrong_data;
mod wrong_data_advice;

use crate::seed::Seed;

/// A short course of events.
#[derive(Debug, Clone, Copy)]
pub struct Scene {
    /// Its name.
    pub name: &'static str,
    /// A summary of its events.
    pub plot: &'static str,
    play: fn(Seed) -> Vec<String>,
}

const fn scene(name: &'static str, plot: &'static str, play: fn(Seed) -> Vec<String>) -> Scene {
    Scene { name, plot, play }
}

/// All of them.
#[rustfmt::skip]
pub const ALL: &[Scene] = &[
    scene("proposal-lifecycle", "all parties propose, vote, veto and report concurrently", proposal_lifecycle::play),
    scene("seven-keys", "minorities and majorities of seven operators vote beside five agents", seven_keys::play),
    scene("spelling", "the same agents ban one member under each of its names", seven_keys::spelling),
    scene("no-fault", "one operator asks a healthy cluster's agents for a disruptive action", seven_keys::no_fault),
    scene("parties", "one of four and two of seven parties use all their keys freely", parties::play),
    scene("party-rules", "an accused party and its accomplice veto, withdraw, restart and re-issue", party_rules::play),
    scene("foreign-authority", "a party's TLS authority issues another party's name", foreign_authority::play),
    scene("consent", "all other parties decide actions on a host whose owner has not agreed", consent::play),
    scene("budget-pressure", "every proposal is approved at once, and only the budget refuses", budget_pressure::play),
    scene("budget-and-reset", "the same, across resets of the log's time", budget_pressure::across_resets),
    scene("flood", "an operator's many statements are repeated", flood::play),
    scene("forgery", "a leader appends votes with forged signatures", forgery::play),
    scene("backlog", "a cosigner restarts behind forged votes, with a foreign state", disks::backlog),
    scene("declare-dead", "members are declared dead, one survives, and one returns", declare_dead::play),
    scene("silent-executor",
        "executors fall silent, and the leader tries to cancel every decision", silent_executor::play),
    scene("runs", "hosts of a run are unready, claim out of turn, and fall silent", runs::play),
    scene("outlived-script", "a script outlives its agent, which starts again", runs::outlived),
    scene("patterns", "a run has values that the host's owner does not allow", runs::patterns),
    scene("lagging", "a survivor lags, and its preflight is missing, over the loss limit or forged", lagging::play),
    scene("marks", "members return on emptied and older disks, and an agent lies about the history", marks::play),
    scene("accepted-loss", "agents and operators ask for actions that may lose data", accepted_loss::play),
    scene("fresh-permit", "the signers of a permit declare its member dead within the hour", offline::fresh_permit),
    scene("minority-permit", "three of seven operators sign a permit", offline::minority_permit),
    scene("truncated-facts", "a member missing from a truncated observation is listed as dead", truncated_facts::play),
    scene("view-changes", "view changes try one validator after another, and one is harmful", view_changes::play),
    scene("open-checks", "operators close incidents whatever their checks say", open_checks::play),
    scene("drill-votes", "the votes of a drill are submitted to the real log", drill_votes::play),
    scene("other-adapter", "an action is decided for an agent that lacks the charter's adapter", other_adapter::play),
    scene("repeated-restart", "a restart is harmful, and the next one is approved at once", repeated_restart::play),
    scene("lone-signer", "one coordinator cosigns a head that the others do not", lone_signer::play),
    scene("removed", "a removed coordinator claims to lead, and an agent reports on another cluster", removed::play),
    scene("fence", "an agent receives old decisions that its journal has forgotten", fence::play),
    scene("late-undo", "a ban expires while its agent is partitioned and another agent is acting", late_undo::play),
    scene("timed-isolation", "another action follows on an isolated member before its time is up", late_undo::other_action),
    scene("missed-bans", "an agent returns after bans, some of which have ended", missed_bans::play),
    scene("by-address", "members are banned one by one, by their addresses", by_address::play),
    scene("voting-power",
        "a large and a small validator are to be banned, while one agent lies", chain_bans::power),
    scene("peer-minimum",
        "a ban would leave nodes with too few peers to restart", chain_bans::peer_minimum),
    scene("enforcer",
        "a member that only enforces bans stands beside an idle validator, and is lost", chain_bans::enforcer),
    scene("harmful-ban",
        "a ban is harmful while an executor is silent, and a rollback fails", chain_bans::harm),
    scene("ban-and-undo",
        "bans meet their cap, and view changes and unbans follow at once", chain_bans::undo),
    scene("client-bans", "one key after another is banned, with and without a quorum", chain_bans::clients),
    scene("ban-expiry", "another action follows on a banned member before its ban expires", chain_bans::expiry),
    scene("operators-alone",
        "operators approve while the observers abstain", chain_bans::operators),
    scene("idle", "members answer their probes, but do not participate", automation::idle),
    scene("returns", "a former primary is brought back between two failovers", automation::returns),
    scene("bars", "a failover is vetoed, and its target recovers and fails again", automation::bars),
    scene("false-alarms", "restarts are declined before a real failure, and without end", automation::false_alarms),
    scene("refused-request", "an executor declines an irreversible action, and operators ask again", automation::refused_request),
    scene("crashes", "one member crashes, and then all of them", automation::crashes),
    scene("conditions", "an agent classifies its member after everyday events", everyday::conditions),
    scene("everyday-restarts", "a member is busy, crashes again and again, and ends in a crash loop", everyday::restarts),
    scene("random-disks", "one run of `sim --disks`", |chance| crate::sim::disks::run(chance).0.violations),
    scene("crash", "an agent is killed repeatedly during an execution", crash::play),
    scene("copied-disk", "an agent's disk is copied after its claim, and the copy replaces it", copied_disk::play),
    scene("false-claim-response",
        "the same, and a Byzantine coordinator reports the claim as free", copied_disk::lied_to),
    scene("clone", "a copy of an agent's disk starts while the original acts", copied_disk::side_by_side),
    scene("power-loss", "a coordinator loses power after a response", disks::power_loss),
    scene("cut-off", "clients read from a leader that is partitioned from its followers", cut_off::play),
    scene("fast-clocks", "the clocks of the leader and of an agent are ahead", fast_clocks::play),
    scene("clock-step", "all wall clocks step an hour or a year ahead, and back", wrong_clocks::step),
    scene("time-reset", "the log is dated ahead, and operators reset its time", wrong_clocks::reset),
    scene("late-vote", "a voter equivocates while the audit runs", late_vote::play),
    scene("old-rules", "a restart is decided before the upgrade of the rules", old_rules::play),
    scene("old-admission", "proposals and votes arrive before the upgrade of the rules", old_rules::admission),
    scene("old-budget", "one incident acts on five targets under rules version 1", old_rules::shared_units),
    scene("other-log", "a coordinator's log is replaced by another one", disks::other_log),
    scene("gated-disks", "a gate meets intact, emptied, older and foreign data", wrong_data::play),
    scene("restarted-disks", "a restart is due on each class of disk", restarts_on_data::classes),
    scene("adoption", "too few operators try to adopt a member's data", restarts_on_data::adoption),
    scene("mid-swap", "a member starts while its data is being exchanged", replacement::mid_swap),
    scene("mid-upgrade",
        "a resync is decided, and a rolling upgrade begins before it starts", replacement::mid_upgrade),
    scene("whole-cluster",
        "an adapter claims success on clusters that split, stop serving or lose data", whole_cluster::play),
    scene("chain-verdict",
        "a firewall takes a ban, and the chain goes on, relays for its target or stops", chain_verdict::play),
    scene("lagging-validator", "an offender is to be banned while another validator lags", chain_holds::ban),
    scene("needed-signer", "a validator loses its RPC while another one is down, or its probe has never passed", chain_holds::restart),
    scene("empty-rejoin", "two operators rejoin an empty host", empty_rejoin::play),
    scene("lost-disk", "one operator asks for a new copy of a member's data, on each kind of disk", lost_disk::play),
    scene("readmission", "a readmitted member's first start command runs", readmission::play),
    scene("failover", "a fenced primary starts at each moment of a failover and its return", offline::failover::play),
    scene("slow-device", "a device is told to power off, and still reports on; another always says off", offline::failover::slow_device),
    scene("suspended-host", "a hypervisor's device says off before anybody has switched it", offline::failover::suspended_host),
    scene("demotion", "a former primary returns, and its demotion deletes its data", offline::failover::demotion),
    scene("unchecked-backup", "a backup is taken without a check of its contents", backups::unchecked),
    scene("failed-restore", "a member is emptied, its restore fails, and its backups go on", backups::failed_restore),
    scene("fence-program", "fence programs deny a fence, or fail in several ways", checks::fence_program),
    scene("has-data", "a check that was wrong about a running member finds no data", checks::has_data),
    scene("etcd-disks", "an etcd is killed, wiped, or restored under its cluster id", readers::etcd_disks),
    scene("revisions", "an etcd that has lost writes starts alone", revisions::play),
    scene("listed-files", "a stopped member's log is replaced, added or deleted", readers::listed_files),
    scene("signing-state", "a validator's signing state is reset before a restart", readers::signing_state),
    scene("wrapper", "a held member's wrapper ends, and the member goes on", stops::wrapper),
    scene("restarts", "a restart finds a member that its manager does not run, or loses one", stops::restarts),
    scene("start-by-hand", "a dead member is started past its gate and its manager", stops::start_by_hand),
    scene("shut-out", "the data of dead members is marked, and one of them runs all the same", shut_out::play),
    scene("lost-flags", "a member's command has lost its data directory", stops::lost_flags),
    scene("copies", "a declaration prepares its copy, cannot make one, and is rolled back without one", copies::play),
    scene("dead-answers", "a dead member answers again after the survivor's start", dead_answers::play),
    scene("gates", "every member starts again after a declaration", gates::play),
    scene("one-stop", "one dead member has a signed stop, and another a cached head", cached_heads::one_stop),
    scene("hosts-off", "a survivor does not wait, and a host boots among lagging coordinators", hosts_off::play),
    scene("late-certificate", "a declaration is certified late, and a gate is cut off", cached_heads::late_certificate),
    scene("former-age", "max-age is shortened, and a gate knows only the former charter", cached_heads::former_age),
    scene("false-exemptions",
        "proposals claim exemptions and majorities that they do not have", false_exemptions::play),
    scene("statements", "gates collect peer statements while a declaration is made", offline::statements),
    scene("lost-report", "a recovery carries over a report of lost leaves", offline::carried::lost_report),
    scene("blocked-plan", "a recovery plan meets a newcomer, a rule and a held slot", blocked_plan::play),
    scene("newcomer", "a member that the others have not heard of is to be the survivor", offline::newcomer),
    scene("permits", "operators are asked for a permit for a dead member", offline::permits),
    scene("rolled-back", "a coordinator starts again after it has found its disk rolled back", rolled_back::play),
    scene("wiped-disk", "a coordinator's disk is wiped, and its key survives", joining::wiped_disk),
    scene("false-successor", "coordinators show `apply` forged charters", joining::false_successor),
    scene("watched", "a cluster without gates is to be restarted and declared dead", watched::play),
    scene("former-host", "a host is replaced or gets a new key, and returns", former_host::play),
    scene("old-majority", "two of three shared hosts return after a recovery", old_majority::play),
    scene("restored", "a backup lacks a failover, new keys or an incarnation", restored::play),
    scene("settled-writers", "operators settle while the readings show a second writer", settled_writers::play),
    scene("settlements", "a backup lacks a lift, a readmission or a journal", settlements::play),
    scene("second-choice", "one survivor after another fails or is lost", second_choice::play),
    scene("same-survivor", "a survivor loses the member that rejoined it", second_choice::same_survivor),
    scene("stranded", "a declaration waits for a lost host, which boots after another has replaced it", second_choice::stranded),
    scene("first-start", "a cluster is founded at the second attempt, and once more", starts::first),
    scene("cold-start", "one power cut follows another, a survivor fails, and then hosts are lost", starts::cold),
    scene("start-holds", "an agent decides whether to hold, release or start its member for a start", start_holds::play),
    scene("halts", "an agent decides whether a halt or an operator's hold goes on", halts::play),
    scene("losses", "a declaration is weighed and voted on older, emptied or exchanged disks", losses::play),
    scene("unsafe-start", "a start is ordered in a system without one, or beside a better disk", whole_cluster::starts),
    scene("failed-declaration",
        "a declaration fails before or after its survivor's permission is used", whole_cluster::failed_declarations),
    scene("interrupted", "the coordinators are recovered while a declaration waits", interrupted::play),
    scene("later-stops", "a declaration stops running members, and brings them back", adoption::play),
    scene("adopted-early", "a supervisor starts a survivor's restored data", wrong_data::adopted_early),
    scene("wrong-data-advice", "operators ask about members with emptied or foreign data", wrong_data_advice::play),
    scene("silent-agent", "a member passes its probes while its agent is silent", wrong_data_advice::silent_agent),
    scene("foreign-orders", "each party's operator orders one party's host to suspend", foreign_orders::play),
    scene("invented-host", "one party names a shared host that no charter has", invented_host::play),
    scene("two-recoveries", "two survivors plan a recovery each", two_recoveries::play),
    scene("vote-reversal", "a validator changes its mind after a restart", vote_reversal::play),
];

impl Scene {
    /// The scene of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        ALL.iter().copied().find(|scene| scene.name == name)
    }

    /// Runs it with this seed, and returns the violations.
    #[must_use]
    pub fn play(&self, seed: u64) -> Vec<String> {
        (self.play)(Seed::fixed(seed))
    }
}
