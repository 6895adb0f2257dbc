//! The commands, one module each.

mod action;
mod agent;
mod apply;
mod automation;
mod backup;
mod ban;
mod board;
mod budget;
mod charter;
mod common;
mod completions;
mod console;
mod coordinator;
mod data;
mod decision;
mod declare_dead;
mod doctor;
mod draft;
mod drill;
mod gate;
mod groups;
mod help;
mod hosts;
mod incident;
mod init;
mod key;
mod log;
mod man;
mod notify;
mod overrides;
mod parse;
mod permit;
mod playbook;
mod proposal;
mod quorum;
mod recover;
mod recover_declaration;
mod recover_settlement;
mod rejoin;
mod round;
mod run;
mod sign;
mod status;
mod submit;
mod system;
mod tls;
mod up;
mod view_change;
mod vote;

use clap::Subcommand;

use crate::demo;
use crate::env::{Env, block_on};
use crate::exit::CommandResult;
use crate::output::Printer;

pub(crate) use parse::{Cli, refused, with_retry_command};

/// The top-level commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Watch a ban, a view change and a recovery with --single on this host
    Demo(demo::DemoArgs),
    /// Describe a deployment on this machine in quorate.toml, or create one that guards a cluster
    Init(init::InitArgs),
    /// Found and start the deployment of quorate.toml on this machine; safe to repeat
    Up(up::UpArgs),
    /// Sign the difference between quorate.toml and the charter; safe to repeat
    Apply(apply::ApplyArgs),
    /// Stop the daemons that `up` has started, and keep their keys and log
    Down(up::DownArgs),
    /// Arm or start a guarded cluster, or test a system's disaster recovery
    #[command(subcommand)]
    System(system::Verb),
    /// Run a coordinator
    #[command(subcommand)]
    Coordinator(coordinator::Verb),
    /// Run, list and enrol agents; hold, release or start a member
    #[command(subcommand)]
    Agent(agent::Verb),
    /// Check that a member may start, then run its start command
    Gate(gate::GateArgs),
    /// Show and sign a document that several operators sign, such as an amendment, a plan or a permit
    Sign(Box<sign::SignArgs>),
    /// Merge the signed copies of a document, and hand it in
    Submit(Box<submit::SubmitArgs>),
    /// Show which shared hosts are awaited after a restart; permit starting without one
    #[command(subcommand)]
    Hosts(hosts::Verb),
    /// Recover a cluster that has lost its quorum from one survivor, and grow it back
    DeclareDead(Box<declare_dead::Args>),
    /// Ban a Byzantine peer: propose, approve and follow the decision
    Ban(ban::BanArgs),
    /// Force a view change on a stalled chain: propose, approve and follow the decision
    ViewChange(view_change::ViewChangeArgs),
    /// Run a named action on the hosts: propose, approve and follow the decision
    Run(run::RunArgs),
    /// Create, inspect, withdraw and veto proposals
    #[command(subcommand)]
    Proposal(proposal::Verb),
    /// Restart members one at a time (rolling restart)
    Restart(proposal::restart::RestartArgs),
    /// Replace a member's damaged or emptied data while its cluster serves
    Rejoin(rejoin::RejoinArgs),
    /// Vote on a proposal
    #[command(subcommand)]
    Vote(vote::Verb),
    /// List the drafts that alerts have opened; approve or dismiss one
    #[command(subcommand)]
    Draft(draft::Verb),
    /// Test the notification sinks, and list deliveries
    #[command(subcommand)]
    Notify(notify::Verb),
    /// Inspect and acknowledge decisions, and print their certificates and evidence
    #[command(subcommand)]
    Decision(decision::Verb),
    /// Read and export the decision log; verify it, a backup, a certificate or an evidence file
    #[command(subcommand)]
    Log(log::Verb),
    /// Back up Quorate's own state
    #[command(subcommand)]
    Backup(backup::Verb),
    /// Back up the guarded member on this host, or restore its cluster
    #[command(subcommand)]
    Data(data::Verb),
    /// Re-issue or abandon a stuck action
    #[command(subcommand)]
    Action(action::Verb),
    /// Pause and resume new actions
    #[command(subcommand)]
    Automation(automation::Verb),
    /// Show and amend the charter, which lists the keys and rules
    #[command(subcommand)]
    Charter(charter::Verb),
    /// Raise the rules to the newest version; each operator runs this once the daemons are upgraded
    Upgrade(charter::upgrade::UpgradeArgs),
    /// List the coordinators, and transfer leadership
    #[command(subcommand)]
    Quorum(quorum::Verb),
    /// Generate, import, show and rotate signing keys
    #[command(subcommand)]
    Key(key::Verb),
    /// Make TLS certificates and authorities by hand
    #[command(subcommand)]
    Tls(tls::Verb),
    /// Recover Quorate's own coordinators after a lost quorum, or from a backup; for a guarded cluster, see declare-dead
    #[command(subcommand)]
    Recover(recover::Verb),
    /// Show rate limits and reset circuit breakers
    #[command(subcommand)]
    Budget(budget::Verb),
    /// List, inspect and close incidents
    #[command(subcommand)]
    Incident(incident::Verb),
    /// Validate and show playbooks offline
    #[command(subcommand)]
    Playbook(playbook::Verb),
    /// Show the health of the coordinators and clusters, the running actions and the next recovery step
    Status(status::StatusArgs),
    /// Serve the read-only web board on this host
    Board(board::BoardArgs),
    /// Check whether this deployment could recover right now, and name each fix
    Doctor(doctor::DoctorArgs),
    /// Rehearse a restore and its vote, and verify the signed report
    #[command(subcommand)]
    Drill(drill::Verb),
    /// Override one named rule for one proposal
    #[command(subcommand, name = "override")]
    Overrides(overrides::Verb),
    /// Show this help, a command's help, or the table of `exit-codes` or `reasons`
    Help(help::HelpArgs),
    /// Print a completion script for a shell
    Completions(completions::CompletionsArgs),
    /// Write a man page for each command
    Man(man::ManArgs),
}

impl Command {
    /// Returns whether the command signs and changes nothing, so that it may give up on silent coordinators.
    /// `backup create` and `log verify --replay` wait, because they are incomplete without a slow one.
    const fn only_reads(&self) -> bool {
        if let Self::Incident(incident::Verb::Show(args)) = self {
            return !args.writes_evidence();
        }
        if let Self::Log(log::Verb::Verify(args)) = self {
            return !args.replays();
        }
        matches!(
            self,
            Self::Agent(agent::Verb::List(_))
                | Self::Board(_)
                | Self::Budget(budget::Verb::Show(_))
                | Self::Charter(charter::Verb::Show(_))
                | Self::Decision(
                    decision::Verb::List(_)
                        | decision::Verb::Show(_)
                        | decision::Verb::Watch(_)
                        | decision::Verb::Certificate(_)
                )
                | Self::Doctor(_)
                | Self::Draft(draft::Verb::List { .. })
                | Self::Drill(drill::Verb::Report(_))
                | Self::Hosts(hosts::Verb::Status(_))
                | Self::Incident(incident::Verb::List(_))
                | Self::Key(key::Verb::Show(key::ShowArgs { webhook: true, .. }))
                | Self::Log(
                    log::Verb::Checkpoint(_) | log::Verb::Entries(_) | log::Verb::Export(_)
                )
                | Self::Notify(notify::Verb::List(_))
                | Self::Proposal(proposal::Verb::List(_) | proposal::Verb::Show(_))
                | Self::Quorum(quorum::Verb::List)
                | Self::Status(_)
        )
    }
}

/// Runs the parsed command.
pub(crate) fn run(cli: Cli, printer: Printer) -> CommandResult {
    let env = Env { global: cli.global, printer, only_reads: cli.command.only_reads() };
    let done = match cli.command {
        Command::Help(args) => help::run(&args, &env),
        Command::Completions(args) => completions::run(&args, &env),
        Command::Man(args) => man::run(&args, &env),
        Command::Key(verb) => key::run(verb, &env),
        Command::Tls(verb) => tls::run(verb, &env),
        Command::Init(args) => init::run(args, &env),
        Command::Up(args) => up::up(args, &env),
        Command::Apply(args) => block_on(Box::pin(apply::run(args, &env))),
        Command::Down(args) => block_on(up::down(args, &env)),
        Command::System(verb) => system::run(verb, &env),
        Command::Playbook(verb) => playbook::run(verb, &env),
        Command::Demo(args) => demo::run(args, &env),
        Command::Coordinator(verb) => coordinator::run(verb, &env),
        Command::Agent(verb) => agent::run(verb, &env),
        Command::Backup(verb) => block_on(backup::run(verb, &env)),
        Command::Data(verb) => block_on(data::run(verb, &env)),
        Command::Gate(args) => gate::run(&args, &env),
        Command::Sign(args) => block_on(Box::pin(sign::run(&args, &env))),
        Command::Submit(args) => block_on(Box::pin(submit::run(&args, &env))),
        Command::Hosts(verb) => block_on(hosts::run(verb, &env)),
        Command::Ban(args) => block_on(ban::run(args, &env)),
        Command::ViewChange(args) => block_on(view_change::run(args, &env)),
        Command::Run(args) => block_on(run::run(args, &env)),
        Command::Proposal(verb) => block_on(proposal::run(verb, &env)),
        Command::Restart(args) => block_on(proposal::restart::run(args, &env)),
        Command::Rejoin(args) => block_on(rejoin::run(args, &env)),
        Command::Vote(verb) => block_on(vote::run(verb, &env)),
        Command::Draft(verb) => block_on(draft::run(verb, &env)),
        Command::Notify(verb) => block_on(notify::run(verb, &env)),
        Command::Decision(verb) => block_on(decision::run(verb, &env)),
        Command::Log(verb) => block_on(log::run(verb, &env)),
        Command::Incident(verb) => block_on(incident::run(verb, &env)),
        Command::Action(verb) => block_on(action::run(verb, &env)),
        Command::Automation(verb) => block_on(automation::run(verb, &env)),
        Command::Charter(verb) => block_on(charter::run(verb, &env)),
        Command::Upgrade(args) => block_on(charter::upgrade::run(&args, &env)),
        Command::Quorum(verb) => block_on(quorum::run(verb, &env)),
        Command::DeclareDead(args) => block_on(Box::pin(declare_dead::run(&args, &env))),
        Command::Recover(verb) => recover::run(verb, &env),
        Command::Board(args) => block_on(board::run(args, &env)),
        Command::Budget(verb) => block_on(budget::run(verb, &env)),
        Command::Doctor(args) => block_on(doctor::run(args, &env)),
        Command::Drill(verb) => drill::run(verb, &env),
        Command::Status(args) => block_on(status::run(args, &env)),
        Command::Overrides(verb) => block_on(overrides::run(verb, &env)),
    };
    done.map_err(|failure| up::with_start_command(failure, &env))
}
