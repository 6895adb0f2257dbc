//! The sentence for each situation, reason and caution.

use quorate_attest::declaration::STAYS_OFF;
use quorate_attest::id::MemberId;
use quorate_attest::reading::data::DiskClass;
use quorate_attest::shell::quorate;

use super::{Renderer, names};
use crate::planner::plan::RecoveryPlan;
use crate::planner::reason::{Caution, Reason, Situation};
use crate::planner::state::ClusterState;
use crate::planner::step::{Operation, PlannedStep, Symptom, When};

const NEW_HOST: &str = "Correct its address in quorate.toml. Run this on that host, and then \
                        `quorate apply` as the operators:";
const KEEP: &str = "Keep every data directory as it is.";
const RELEASE: &str = "run `quorate agent release --wait` on its host, then:";
const END_ISOLATION: &str = "end its isolation. An end that would discard acknowledged writes is \
                             refused, and prints the `--accept-loss` that it needs";
const ELECTION: &str =
    "An election ends by itself, so wait a minute before you intervene. Look again:";

/// Lists the members that do not do their part, for the end of a summary.
fn absences(missing: &[MemberId], idle: &[MemberId]) -> String {
    let lists = [("missing", missing), ("not participating", idle)].into_iter();
    let lists = lists.filter(|(_, members)| !members.is_empty());
    lists.map(|(state, members)| format!("; {state}: {}", names(members))).collect()
}

fn situation(plan: &RecoveryPlan) -> String {
    match &plan.situation {
        Situation::NotStarted => "has not been started yet".to_owned(),
        Situation::NeedsColdStart => "takes no writes, and needs a cold start".to_owned(),
        Situation::QuorumLost { answering, voters } => {
            format!("has lost quorum: {answering} of {voters} members answer")
        }
        Situation::NoneParticipates { answering, voters, missing } => format!(
            "has lost quorum: {answering} of {voters} members answer, but none participates{}",
            absences(missing, &[])
        ),
        Situation::OnlyMemberDown => "has lost quorum: its only member is down".to_owned(),
        Situation::SurvivorsLost(members) => {
            format!("has lost quorum: nothing shows that {} still runs", names(members))
        }
        Situation::Proposed { is_start } => format!(
            "has {}lost quorum; a {} is proposed",
            if plan.is_outage { "" } else { "not " },
            if *is_start { "start" } else { "declaration" }
        ),
        Situation::Recovering { decision, is_outlived: false } => {
            format!("has lost quorum; decision {decision} is recovering it")
        }
        Situation::Recovering { decision, is_outlived: true } => format!(
            "has lost quorum; decision {decision} was under way when the coordinators were \
             recovered, and must end first"
        ),
        Situation::Rejoining { decision } => {
            format!("takes no writes while decision {decision} changes its members")
        }
        Situation::NotRecovered { decision } => format!(
            "has lost quorum: decision {decision} did not recover it (`{}` gives the cause)",
            quorate("decision show").argument(decision)
        ),
        Situation::PrimaryLost { primary, is_isolated } => format!(
            "takes no writes: its primary {primary} {}",
            if *is_isolated { "is isolated" } else { "does not answer" }
        ),
        Situation::Incomplete { members, missing, idle } => format!(
            "runs with {} of {members} members{}{}",
            members - missing.len() - idle.len(),
            if plan.is_outage { ", and takes no writes" } else { "" },
            absences(missing, idle)
        ),
        Situation::ChainLacks(missing) => format!("lacks members{}", absences(missing, &[])),
        Situation::Strays(members) => format!("runs on wrong data: {}", names(members)),
        Situation::WrongData(members) => {
            format!("has lost quorum; emptied, rolled back or foreign: {}", names(members))
        }
        Situation::Restored(members) => {
            format!("has lost quorum; restored, and not adopted yet: {}", names(members))
        }
        Situation::Troubled(members) => format!("needs attention on {}", names(members)),
        Situation::Differs { removed, added } => {
            let lists = [("charter", names(removed)), ("system", added.join(", "))].into_iter();
            let lists = lists.filter(|(_, members)| !members.is_empty());
            let lists = lists.map(|(side, members)| format!("; only the {side} lists {members}"));
            format!("has other members than its charter{}", String::from_iter(lists))
        }
        Situation::HostsWait => "waits for a missing shared host".to_owned(),
        Situation::Unread(members) => {
            format!("is not known to serve; cannot be read: {}", names(members))
        }
    }
}

/// Returns the sentence of a caution about the member `name`, with the space or line break after it.
fn caution(renderer: &Renderer, caution: &Caution, name: &str) -> String {
    match caution {
        Caution::Behind { member, by } => {
            format!("{member} is at least {by} revisions behind; they will be lost.\n")
        }
        Caution::UnrelatedData => format!(
            "Another member's data has a different history than that of {name}, so their \
             positions do not show all that will be lost.\n"
        ),
        Caution::ForeignData(member) => {
            format!("{member} holds the data of another cluster, so do not start it.\n")
        }
        Caution::Adopts(member) => format!(
            "The data of {member} is unrelated to the cluster's. Go on only if it was restored on \
             purpose: it then replaces all of the cluster's data.\n"
        ),
        Caution::GivenUp { by: 0, .. } => {
            format!("The old disk of {name} holds no write that the declaration gave up.\n")
        }
        Caution::GivenUp { by, is_exact } => format!(
            "The old disk of {name} holds {}{by} revisions that the declaration gave up. Keep a \
             copy of it.\n",
            if *is_exact { "" } else { "at least " }
        ),
        Caution::DiskBeingRead { member, needs_request: false } => format!(
            "The disk of {member} is still being read, which may change this advice. Look again \
             first.\n"
        ),
        Caution::DiskBeingRead { member, needs_request: true } => format!(
            "The disk of {member} has not been read, and may hold damaged or foreign data. Once \
             nobody works on its files, have it read with `{} --dry-run`, and look again first.\n",
            renderer.proposing(
                quorate("proposal create rejoin")
                    .argument(format_args!("member:{member}"))
                    .option("--reason", "read its disk")
            )
        ),
        Caution::KeepFenced(members) => format!(
            "A fencing device reports {} as off. Leave it so until {name} has restarted. Some devices \
             also say that of a suspended VM: power it off instead.\n",
            names(members)
        ),
        Caution::KeepPoweredOff(members) => format!(
            "Make sure that {} stay powered off until {name} has restarted. A paused or disconnected \
             host is not off.\n",
            names(members)
        ),
        Caution::KeepOffUntilArmed(members) => format!(
            "No gate is known to hold back {}. Even AFTER the recovery, each must stay stopped \
             until its host is armed or its data is wiped, or two clusters may take writes.\n",
            names(members)
        ),
        Caution::MayAttestStaysOff { saves_seconds } => format!(
            "The survivor waits {saves_seconds} s in case one of them boots. If nothing can boot \
             them until it has started, write attest:{STAYS_OFF} for each instead: it then does \
             not wait.\n"
        ),
        Caution::MayNeedBackup => format!(
            "If no member has usable data any more, restore a backup instead: `quorate data list` \
             on the host of {name} prints the command. For a snapshot that the system's own tool \
             has made, see `quorate help data restore`.\n"
        ),
        Caution::SecondChoice { survivor, former } => format!(
            "{survivor} can be the survivor instead of {former}. Every write since it was \
             declared dead is then lost. {KEEP}\n"
        ),
        Caution::GuidedRegrowth => format!(
            "To grow back, run `{}`. It prints one command for each new host and one for each \
             approving operator. The following steps do the same by hand.\n",
            quorate("declare-dead").argument(&renderer.cluster)
        ),
        Caution::LastResort => "Go on only if the steps above do not help.\n".to_owned(),
        Caution::HasFailed => format!("Or repair {name}, and try it again. "),
        Caution::MaySign => {
            format!("{name} may still sign, and a restart can stall a chain that needs it. ")
        }
    }
}

impl Renderer {
    /// Describes the cluster in one sentence without a full stop: by its plan, or else by its verdict.
    pub fn summary(&self, state: &ClusterState, plan: Option<&RecoveryPlan>) -> String {
        let (cluster, verdict) = (self.cluster.as_str(), &state.verdict);
        match plan {
            Some(plan) => format!("Cluster {cluster} {}", situation(plan)),
            None => format!("{}: {}", verdict.headline(cluster), verdict.summary),
        }
    }

    /// Returns the lines that introduce the command of `step`: its cautions, then its reason.
    pub fn why(&self, step: &PlannedStep) -> String {
        let name = step.operation.member().map_or("", MemberId::as_str);
        let is_shown =
            |it: &&Caution| !(self.is_guided && matches!(it, Caution::MayAttestStaysOff { .. }));
        let cautions = step.cautions.iter().filter(is_shown);
        let cautions = String::from_iter(cautions.map(|it| caution(self, it, name)));
        cautions + &self.reason(step, name)
    }

    #[expect(clippy::too_many_lines, reason = "a table with one row for each reason")]
    fn reason(&self, step: &PlannedStep, name: &str) -> String {
        match &step.reason {
            Reason::Cure { detail, cure } if matches!(step.operation, Operation::Cure { .. }) => {
                format!("{name}: {detail}. To cure that, {cure}. Run on the host of {name}:")
            }
            Reason::Cure { detail, cure } => {
                format!("{name}: {detail}. To cure that, {cure}. Then look again:")
            }
            Reason::CureFails { to_hold } if to_hold.is_empty() => String::from(
                "If that fails, keep the members running. Read their logs, run `quorate doctor` on \
                 their hosts, and remove the cause that these name. Then look again:",
            ),
            Reason::CureFails { to_hold } => format!(
                "Only if that fails, clients cannot write and the logs show no progress, stop {} \
                 with `quorate agent hold` on each host. This then shows the further steps:",
                names(to_hold)
            ),
            Reason::Runs => format!(
                "{name} runs, so give it time. Read its log, check that the other hosts reach it, \
                 and look again:"
            ),
            Reason::StoppedByHand => {
                format!("{name} was stopped by hand. When that work is done, start it on its host:")
            }
            Reason::OnlyWatched => format!(
                "Quorate only watches {name}, and cannot act on it. Follow the system's own \
                 procedure, or arm the host of {name}, which stops and starts nothing. Run this \
                 there as root, and then look again:"
            ),
            Reason::Ungated => format!(
                "{name} MUST NOT START: no gate is known to hold it back, so two clusters could \
                 take writes. Keep its host off the network, even if you replace that host, until \
                 you have wiped its data and disabled its service, or stopped {name} and run this \
                 there as root:"
            ),
            Reason::RestartByHand => format!(
                "Quorate only watches {name}. If {name} hangs or stays out of the cluster, restart \
                 it with its service manager. Then look again:"
            ),
            Reason::Unguarded => {
                let address = if let Operation::Join { address: Some(at), .. } = &step.operation {
                    at.as_str()
                } else {
                    "HOST:PORT"
                };
                format!(
                    "The system has a member that the charter lacks, so no agent guards it. In \
                     quorate.toml, add `{name} = \"{address}\"` to its `members`, and a table \
                     [host.{name}]. Run this on its host, and then `quorate apply` as the operators:"
                )
            }
            Reason::Unlisted => format!(
                "The system no longer lists {name} as a member. If it was removed on purpose, take \
                 it and its host out of quorate.toml, and let the operators run:"
            ),

            Reason::NoCoordinatorQuorum => format!(
                "The coordinators have no quorum, so nothing can be decided. Start them; if most \
                 are lost for good, two operators each run `quorate declare-dead {}`. To recover \
                 by files instead, run this on a surviving coordinator's host:",
                self.cluster
            ),
            Reason::Stuck { decision, act, can_report } => format!(
                "Decision {}/{decision} ({act}) is stuck and blocks the recovery. {}:",
                self.cluster,
                if step.when == When::IfHostReturns {
                    "Unless its executor is lost, have it report again"
                } else if *can_report {
                    "Have its executor report again"
                } else {
                    "Make sure that its executor is off, then"
                }
            ),
            Reason::ExecutorWaits { decision } => format!(
                "Decision {}/{decision} blocks the recovery. Its executor runs, and reports once \
                 its own wait is over. Look again:",
                self.cluster
            ),
            Reason::StaysStuck => String::from(
                "If it stays stuck, or its executor is lost, make sure that the executor is off, then:",
            ),
            Reason::UnderWay { act } => format!("Follow {act} to its outcome:"),
            Reason::NeedsVotes { act, count } => {
                format!("{act} needs {count} more of these votes:")
            }
            Reason::InVetoWindow { act } => format!(
                "{act} is approved. Its veto window ends early if these operators approve too:"
            ),
            Reason::Waiting { act } => format!("See what {act} is waiting for:"),
            Reason::InCooldown { act, ack } => format!(
                "A cooldown holds back {act}, whatever its votes. End it with `{ack}`, or see how \
                 long it lasts:"
            ),
            Reason::PreflightFails => String::from(
                "The declaration's preflight fails. It passes by itself once you have removed the \
                 cause, which this shows:",
            ),
            Reason::NeedsOtherText => String::from(
                "If the proposal is needless, or is itself the cause, as by its accepted loss, \
                 withdraw it. `quorate status` then plans anew:",
            ),

            Reason::NotRunning => format!("On the host of {name}:"),
            Reason::OwnStart(advice) => format!("{advice} Then look again:"),
            Reason::StartNeedsAgent => {
                format!("The start needs to know what {name} holds. Start its agent on its host:")
            }
            Reason::FirstStart => "Start the cluster for the first time:".to_owned(),
            Reason::ColdStart { absent } if absent.is_empty() => {
                "Start the member with the newest data alone. The others then join it:".to_owned()
            }
            Reason::ColdStart { absent } => format!(
                "Otherwise, make sure that {} stay powered off until the cluster serves. Writes \
                 that only they hold are lost. Then:",
                names(absent)
            ),
            Reason::HostStaysMissing => String::from(
                "Members start once every host is back. To go on without a host that was not \
                 recovered alone, each operator gives a permit:",
            ),

            Reason::RunsOnWrongData(class) => format!(
                "{name} runs on {class} data, which may replace a better copy. {KEEP} If it was \
                 started by hand, end that program yourself first. Stop it on its host:"
            ),
            Reason::WrongDisk { class, starts, is_held } => format!(
                "The disk of {name} is {}. If its own volume is intact, it loses none of its \
                 earlier data: mount it{}{}:",
                class.as_str().replace('-', " "),
                match (starts, is_held) {
                    (false, _) => " on its host",
                    (true, false) => " on its host, and start the member",
                    (true, true) =>
                        " on its host, run `quorate agent release`, and start the member",
                },
                if matches!(step.operation, Operation::LookAgain { .. }) {
                    ". Then look again"
                } else {
                    ""
                }
            ),
            Reason::NeedsNewData(class) => format!(
                "The data of {name} is {}, and the cluster serves without it. One operator can \
                 give it a new copy; anything on its disk is set aside:",
                match class {
                    DiskClass::Emptied => "gone",
                    DiskClass::RolledBack => "rolled back",
                    DiskClass::Intact | DiskClass::Unread | DiskClass::Foreign => {
                        "damaged or unreadable"
                    }
                }
            ),
            Reason::BestCopyHeld => {
                format!("Otherwise, to continue with {name} alone, end its hold on its host:")
            }
            Reason::AdoptsRestored => format!(
                "If the restore was a mistake, put each member's own data back instead.\n\
                 Otherwise, adopt the restored data of {name}. Every write that it lacks is lost. \
                 The same vote brings the other members back, and sets their data aside. Each \
                 operator runs:"
            ),
            Reason::PrimaryRestored { is_held } => format!(
                "Only if the data of {name} was restored or upgraded on purpose: stop each standby \
                 with `quorate agent hold`{}, and adopt that data. Every write that it lacks is \
                 lost, and the standbys need new copies. Agents abstain, so operators must vote:",
                if *is_held { ", end the primary's own hold" } else { "" }
            ),
            Reason::NoCopy => String::from(
                "No reachable member holds data. If a replaced host has a copy, move it into the \
                 data directory of that member's new host. Otherwise restore a backup into one \
                 member's data directory, or as `quorate data list` prints on its host. Then look \
                 again:",
            ),

            Reason::NeedsRepair { problem, ahead_of } => format!(
                "{name} {}cannot be the survivor now: {problem}\n\
                 First try to repair it, and start it on its host:",
                ahead_of.as_ref().map(|it| format!("was ahead of {it}, but ")).unwrap_or_default()
            ),
            Reason::HeldAndNeeded => {
                format!("{name} is held. To regain the quorum without a declaration, {RELEASE}")
            }
            Reason::HeldAndReadable => {
                format!("{name} is held, and can be read. To continue with it instead, {RELEASE}")
            }
            Reason::HeldAndAwaited => {
                format!("{name} is held. To wait for it after all, {RELEASE}")
            }
            Reason::MayBeElecting => format!(
                "Keep every data directory as it is, and check that the members reach each other. \
                 {ELECTION}"
            ),
            Reason::NoSurvivor => String::from(
                "No member can be the survivor: each with the cluster's data is held or has no \
                 agent. If all of that data is gone, start an agent: `quorate data list` on its \
                 host prints how to restore a backup. Otherwise, on the host with the newest data, \
                 run `quorate agent release`, or start the agent:",
            ),
            Reason::MakesWayFor(survivor) => {
                let lead = if step.when == When::AfterRepair {
                    "After the repair, to"
                } else if step.when == When::IfHostLost {
                    "If the silent hosts are lost, to"
                } else if step.when == When::Otherwise {
                    "Otherwise, to"
                } else {
                    "To"
                };
                let then = if self.is_guided { "" } else { ", then `quorate status`" };
                format!(
                    "{lead} continue with {survivor} alone, run this on the host of {name}{then}:"
                )
            }
            Reason::GoesOnAlone if step.when == When::IfHostLost => format!(
                "Only if the silent hosts are lost, declare the others dead and restart {name} alone:"
            ),
            Reason::GoesOnAlone => format!("Declare the others dead and restart {name} alone:"),
            Reason::Unread { members, must_keep_running } => {
                let (verb, rest) = if *must_keep_running {
                    ("keep", "running, since a restart may lose data, and see the logs")
                } else {
                    ("stop", "with `quorate agent hold` on each host, so that the disks are read")
                };
                format!(
                    "Remove the cause that `quorate doctor` names. Only if that fails and clients \
                     cannot write, {verb} {} {rest}. Then look again:",
                    names(members)
                )
            }

            Reason::OnlyCopy => format!("{name} holds the only copy. Start it on its host:"),
            Reason::OnlyCopyFails => format!(
                "If {name} does not start any more, hold it. `quorate status` then names another \
                 survivor. {KEEP}"
            ),
            Reason::HasNewestData => {
                format!("If the host of {name} can come back, no data is lost. Start its agent:")
            }
            Reason::SecondChoiceNeedsAgent(members) => format!(
                "{KEEP} To continue with the data of another member ({}), start its agent on its \
                 host, then run `quorate status`:",
                names(members)
            ),
            Reason::UpgradePending => "Nothing is decided under this charter's old rules. Before \
                 any step below that needs a vote, each operator runs:"
                .to_owned(),

            Reason::Stopped => format!("If the data of {name} is intact, start it on its host:"),
            Reason::Held => format!("{name} is held. If its data is intact, {RELEASE}"),
            Reason::MayHang => format!("If {name} runs but does not answer, restart it:"),
            Reason::RestartProposed => {
                format!("If {name} runs but does not answer, see what its restart is waiting for:")
            }
            Reason::NeverAnswered => {
                format!("{name} has never answered. Unless it is starting, run on its host:")
            }
            Reason::StartingFirstTime => {
                format!("{name} is starting for the first time. Look again:")
            }
            Reason::StartedByAgent => {
                format!("The agent of {name} is starting it. Wait until it has joined:")
            }
            Reason::HostMayReturn => format!(
                "The host of {name} is silent. Wait if it is rebooting; otherwise start it, or \
                 repair its network. Unless its agent starts by itself, run `systemctl start \
                 quorate-agent` there, or without systemd:"
            ),
            Reason::HostGone => format!(
                "If the host of {name} is gone, install the folder agent-{name} from `quorate init` \
                 on a new host, and run there as an operator (on the old host, only the second line):"
            ),
            Reason::NeedsOwnKeys => format!(
                "Without that folder, at another address, or if the host also ran a coordinator, \
                 give the new host its own keys instead. {NEW_HOST}"
            ),
            Reason::ProbesLag(member) => format!(
                "The agent of {member} reports that it participates, so keep its data, and look \
                 again:"
            ),
            Reason::NoMajority => String::from(
                "No majority is known to answer, so keep every data directory as it is. Start the \
                 silent agents, and look again:",
            ),
            Reason::NoneParticipates => String::from(
                "No member participates right now, so keep every data directory as it is, and \
                 look again:",
            ),
            Reason::NotServing => String::from(
                "The cluster does not serve right now, so keep every data directory as it is. \
                 Remove the cause that `quorate doctor` names, and look again:",
            ),
            Reason::Isolated => format!(
                "{name} is isolated, and no other member can take its place. The status page has \
                 the command that ends the isolation:"
            ),
            Reason::HoldsMore { is_foreign } => {
                let rejoin = quorate("proposal create rejoin")
                    .argument(format_args!("member:{name}"))
                    .option("--reason", "its own writes are given up");
                let holds = if *is_foreign {
                    "the data of another cluster, so do not start it, and"
                } else {
                    "data that the serving members lack, so"
                };
                format!(
                    "{name} holds {holds} keep its data directory. To give that data up after all, \
                     save a copy, stop {name} with `quorate agent hold`, and run `{rejoin}`. \
                     Otherwise repair it, and look again:"
                )
            }
            Reason::ComesBack { joins, is_due } => {
                let once = if *is_due { "Once" } else { "Only if it needs a new copy: once" };
                let effect = if *joins { "join" } else { "start again" };
                if step.when == When::AfterDataMoved {
                    format!(
                        "{once} the agent of {name} runs and its data directory is empty (move old \
                         data aside), let it {effect}:"
                    )
                } else {
                    format!(
                        "{once} the agent of {name} runs, let it {effect}. The agent keeps any old \
                         data in its forensic directory:"
                    )
                }
            }

            Reason::NotAdded { problem } => format!("{name} says: {problem}. Then look again:"),
            Reason::IdleButNeeded => format!(
                "{name} does not participate, but the quorum may need it, so do not stop it. Bring \
                 back the other members, and check its log and its links; `{}` restarts it. Then \
                 look again:",
                quorate("restart").argument(name).option("--reason", Symptom::Idle)
            ),
            Reason::IdleBlocksRejoin => format!(
                "{name} answers without participating, and is not rejoined while it answers. Stop \
                 it on its host:"
            ),
            Reason::IdleMayCatchUp => format!(
                "{name} runs, but does not participate. Wait if its log shows that it copies \
                 data, and check that it reaches the others. {ELECTION}"
            ),
            Reason::StaysIdle { can_rejoin: true } => format!(
                "Otherwise stop {name} on its host. `quorate status` then prints how to start it \
                 again, or to rejoin it:"
            ),
            Reason::StaysIdle { can_rejoin: false } => "Otherwise restart it:".to_owned(),

            Reason::StandbyHostGone => {
                format!("If it is gone, give a new host its own keys. {NEW_HOST}")
            }
            Reason::NotFollowing { primary } => format!(
                "{name} answers, but does not follow {primary}. Its alarm names the cause. Wait if \
                 it replays its log; otherwise repair that, and look again:"
            ),
            Reason::StandbyAhead { primary } => format!(
                "{name} holds data that {primary} lacks, so keep its data directory. To restart it:"
            ),
            Reason::StandbyMayNeedCopy => format!(
                "If {name} needs a new copy, stop it with `quorate agent hold` on its host, and \
                 `quorate status` prints the next step. To restart it instead:"
            ),
            Reason::StandbyBlocksFailover { primary } => format!(
                "No standby is promoted while {name} is silent. If neither it nor {primary} can \
                 come back, give up the writes that only they hold. Synchronous commits then need \
                 another standby:"
            ),
            Reason::PrimaryLost => format!(
                "To fence {name} and promote the best standby, unless the agents do so by \
                 themselves:"
            ),
            Reason::NeedsCopy { primary, is_isolated, is_held } => format!(
                "If the data of {name} is lost or damaged, move it aside, copy that of {primary}, \
                 and then {}. Copy by your own means, or on the host of {name} with this script:",
                match (is_isolated, is_held) {
                    (true, _) => END_ISOLATION,
                    (false, true) => "release and start it",
                    (false, false) => "start it",
                }
            ),

            Reason::ValidatorStopped { is_held } => {
                let (state, next) =
                    if *is_held { ("held", RELEASE) } else { ("stopped", "start it on its host:") };
                format!("{name} is {state}. Unless another node signs with its key, {next}")
            }
        }
    }
}
