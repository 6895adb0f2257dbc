//! `quorate recover`: continue the log after the coordinators have lost their quorum for good.

mod backup;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_ops::failure::Failure;
use quorate_ops::files::{self, COORDINATOR_CONFIG};
use quorate_ops::guide::plan_draft::Choices;
use quorate_ops::guide::recovery_plan::{Signing, check_unread, question, verified};
use quorate_ops::incarnation::{self, Collect, IncarnationPlan, OpenSlot};
use quorate_ops::proposal::former;
use quorate_ops::signing::Signer;
use quorate_platform::file::{self, Replace};
use quorate_proto::shell;

use super::recover_declaration::{self, DeclarationArgs};
use super::recover_settlement::{self, SettleArgs, SettlementArgs};
use super::sign::SignArgs;
use crate::args::{Confirmation, Wait};
use crate::confirm::can_ask;
use crate::env::{Env, block_on};
use crate::exit::{CommandResult, Exit};
use crate::view::recover::{AbortView, PlanView, Step};
use crate::view::settlement::attest_plan;

/// Subcommands of `recover`.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Suspend a surviving coordinator's host, and copy its certified log; or take that from a backup
    #[command(after_help = "\
Examples:
  quorate recover collect --out host1.collection
  quorate recover collect --config prod/coordinator-1/coordinator.toml --out host1.collection
  quorate recover collect --from host4.collection --out host1.collection
  quorate recover collect --backup monday.backup --out host1.collection

If a guarded cluster is down, run `quorate declare-dead` instead: it leads through these steps too.
Run this on each surviving coordinator's host. The host then cosigns nothing and starts no member
until `recover apply` or `recover abort`. A running coordinator pauses and resumes by itself.

Use --backup only if every coordinator's store is lost, and power off the old coordinators' hosts
first. Everything decided after the backup is lost. It is safe to repeat.")]
    Collect(CollectArgs),
    /// Plan a new incarnation from the longest certified log, and report what it loses
    #[command(after_help = "\
Examples:
  quorate recover plan host1.collection --out recovery.plan --reason 'two hosts burned'
  quorate recover plan host1.collection host4.collection --out recovery.plan --sign

If only one member of an etcd cluster is on a surviving shared host, the plan also declares the
others dead and shows the data loss. It overrides the rules and budgets that would hold the
declaration up, and abandons actions whose executors are lost. One signature covers all of it.")]
    Plan(PlanArgs),
    /// Replace a survivor's store by that of a signed plan; safe to repeat after a crash
    #[command(after_help = "\
Examples:
  quorate recover apply recovery.plan
  quorate recover apply recovery.plan --log host4.collection")]
    Apply(ApplyArgs),
    /// Check that the coordinators certify the recovered log, and which agents follow it
    #[command(after_help = "\
Examples:
  quorate recover verify recovery.plan --wait
  quorate recover verify -o json

If the plan has a declaration, the operator who made the plan runs this command. It then opens the
declaration with the signed overrides and votes, and --wait follows it to its outcome.")]
    Verify(VerifyArgs),
    /// List what agents have verified and a restored log lacks, and put it back into the log
    #[command(after_help = "\
Examples:
  quorate recover settle
  quorate recover settle --key ana.pem --key ben.pem --confirm=example.org/prod

A plan settles what the agents that it reached had verified. Run this when another agent returns
with a difference. It submits an amendment, which ends all open proposals.")]
    Settle(SettleArgs),
    /// End a host's suspension without a recovery, and sign a proof of that
    #[command(after_help = "\
Examples:
  quorate recover abort
  quorate recover abort --out host1.abort
  quorate recover abort --coordinator 1")]
    Abort(AbortArgs),
}

/// Arguments of `recover collect`.
#[derive(Debug, Args)]
pub(crate) struct CollectArgs {
    /// The surviving coordinator's configuration
    #[arg(long, value_name = "FILE", default_value = COORDINATOR_CONFIG)]
    config: PathBuf,
    /// The configuration of an agent on this host, unless it is in the usual place
    #[arg(long, value_name = "FILE")]
    agent_config: Vec<PathBuf>,
    /// A newer head than this coordinator has: an agent's gate.state, or a certificate
    #[arg(long, value_name = "FILE")]
    head: Vec<PathBuf>,
    /// A collection or `log export` to take the log from, if this host's store holds less
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Take the log from this file of `backup create`; if --config is missing, the backup's is written there
    #[arg(long, value_name = "FILE", conflicts_with_all = ["head", "from"])]
    backup: Option<PathBuf>,
    /// The charter you trust, besides the coordinator's own [default: the context's]
    #[arg(long, value_name = "FILE", requires = "backup")]
    charter: Option<PathBuf>,
    /// Write the collection to this file; it holds no secret
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// Arguments of `recover plan`.
#[derive(Debug, Args)]
pub(crate) struct PlanArgs {
    /// The collection of each survivor, and any newer `log export`
    #[arg(required = true, value_name = "COLLECTION")]
    collections: Vec<PathBuf>,
    /// The reason, which becomes part of the log
    #[arg(long, value_name = "SENTENCE", default_value = "quorum lost")]
    reason: String,
    /// Write the plan to this file
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Also sign it, as `quorate sign` does
    #[arg(long)]
    sign: bool,
    #[command(flatten)]
    signing: PlanSigningArgs,
    #[command(flatten)]
    declaration: DeclarationArgs,
    #[command(flatten)]
    settlement: SettlementArgs,
}

/// The options of an operator who signs a plan, or a permit that must not contradict one.
#[derive(Debug, Args)]
pub(super) struct PlanSigningArgs {
    /// The key to sign with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE")]
    pub(super) key: Option<PathBuf>,
    /// A file from `recover abort`, one per survivor of a plan that this key signed
    #[arg(long, value_name = "FILE")]
    pub(super) abort: Vec<PathBuf>,
    /// Attest that the survivors of a plan that this key signed before are destroyed
    #[arg(long)]
    pub(super) survivor_destroyed: bool,
    #[command(flatten)]
    pub(super) confirmation: Confirmation,
}

/// Arguments of `recover apply`.
#[derive(Debug, Args)]
pub(crate) struct ApplyArgs {
    /// The signed plan; all survivors must get copies of one file
    plan: PathBuf,
    /// The surviving coordinator's configuration
    #[arg(long, value_name = "FILE", default_value = COORDINATOR_CONFIG)]
    config: PathBuf,
    /// The collection with the kept log, if this host's own is shorter
    #[arg(long, value_name = "FILE")]
    log: Option<PathBuf>,
}

/// Arguments of `recover verify`.
#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// The plan that must be in force [default: any recovery]
    plan: Option<PathBuf>,
    #[command(flatten)]
    wait: Wait,
}

/// Arguments of `recover abort`.
#[derive(Debug, Args)]
pub(crate) struct AbortArgs {
    /// The suspended coordinator's configuration
    #[arg(long, value_name = "FILE", default_value = COORDINATOR_CONFIG)]
    config: PathBuf,
    /// Abort from an operator's machine, if `declare-dead` suspended this coordinator from one
    #[arg(long, value_name = "ID", conflicts_with = "config")]
    coordinator: Option<u64>,
    /// The key to sign that order with [default: key.pem of the identity]
    #[arg(long, value_name = "FILE", requires = "coordinator")]
    key: Option<PathBuf>,
    /// Write the signed abort to this file, for operators who have signed a plan
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(crate) fn run(verb: Verb, env: &Env) -> CommandResult {
    match verb {
        Verb::Collect(args) => collect(args, env),
        Verb::Plan(args) => plan(&args, env),
        Verb::Apply(args) => apply(&args, env),
        Verb::Verify(args) => block_on(verify(&args, env)),
        Verb::Settle(args) => block_on(recover_settlement::settle(&args, env)),
        Verb::Abort(args) => abort(&args, env),
    }
}

fn collect(mut args: CollectArgs, env: &Env) -> CommandResult {
    if let Some(from) = args.backup.take() {
        return backup::run(from, args, env);
    }
    let request = Collect {
        config: args.config,
        agent_configs: args.agent_config,
        heads: args.head,
        source: args.from,
        out: Some(args.out.clone()),
    };
    let result = incarnation::collect(&request)?;
    let next = shell::quorate("recover plan").argument(args.out.display());
    let next = next.option("--out", "recovery.plan").flag("--sign");
    env.succeed(&Step { result, next_steps: vec![next.into()] })
}

fn plan(args: &PlanArgs, env: &Env) -> CommandResult {
    let (reason, declare) = (args.reason.clone(), args.declaration.choices());
    let choices = Choices { reason, declare, ..args.settlement.choices() };
    let PlanSigningArgs { key, abort, survivor_destroyed, .. } = &args.signing;
    let signing = Signing { key: key.as_deref(), abort, survivor_destroyed: *survivor_destroyed };
    let mut plan = choices.draft(&args.collections, Some(&args.out), &signing, env)?;
    if args.sign {
        // Before the guard records a signature that could not be saved.
        plan.write(&args.out)?;
        if args.signing.confirmation.confirm.is_some() {
            check_unread(&plan, &args.out, env)?;
        }
        // Only this command's own --stays-off puts that attestation into the plan.
        sign(&mut plan, &args.signing, true, env)?;
    }
    save(&mut plan, &args.out, env)
}

/// Shows the plan, asks for the attestation, and signs.
fn sign(
    plan: &mut IncarnationPlan,
    args: &PlanSigningArgs,
    stays_off: bool,
    env: &Env,
) -> Result<(), Failure> {
    let (key, survivor_destroyed) = (args.key.as_deref(), args.survivor_destroyed);
    let signer = Signing { key, abort: &args.abort, survivor_destroyed }.prepare(plan, env)?;
    let view = PlanView::of(plan);
    if args.confirmation.confirm.is_none() {
        env.printer.explain_view(&view);
    } else if let Some(listing) = &plan.report().settlement {
        attest_plan(listing).for_each(|line| env.printer.explain(line));
    }
    let network = plan.charter().origin.network.to_string();
    let question = question(plan, plan.attestation(), network);
    let declared = plan.declarations().iter();
    let staying = Vec::from_iter(declared.flat_map(|it| former::staying_off(it.proposal())));
    question.check_staying_off(&staying, stays_off, &args.confirmation.confirm, can_ask())?;
    question.settle_for_network(&args.confirmation.confirm, env)?;
    signer.sign(plan, env)
}

/// Signs the plan in the file at `path`.
pub(super) fn sign_file(path: &Path, args: &SignArgs, env: &Env) -> CommandResult {
    let mut plan = IncarnationPlan::read(path)?;
    if args.dry_run {
        plan.attestation().iter().for_each(|line| env.printer.explain(line));
        return env.succeed(&PlanView::of(&plan));
    }
    if let Some(out) = &args.outlet.out {
        // Before the guard records a signature that could not be saved.
        plan.write(out)?;
    }
    sign(&mut plan, &args.signing, args.stays_off, env)?;
    save(&mut plan, args.outlet.out.as_deref().unwrap_or(path), env)
}

/// Merges `copies` of a plan into the file `plan`, which the other survivors then need, and applies it.
pub(super) fn submit(plan: &Path, copies: &[PathBuf], config: &Path, env: &Env) -> CommandResult {
    for copy in copies.iter().filter(|copy| *copy != plan) {
        IncarnationPlan::read(copy)?
            .write(plan)
            .map_err(|it| it.help("name copies of one plan"))?;
    }
    apply(&ApplyArgs { plan: plan.to_owned(), config: config.to_owned(), log: None }, env)
}

/// Writes the plan, and prints it with the next step.
fn save(plan: &mut IncarnationPlan, path: &Path, env: &Env) -> CommandResult {
    plan.write(path)?;
    let next = if plan.needs_signature() { "sign" } else { "recover apply" };
    let next_steps = vec![shell::quorate(next).argument(path.display()).into()];
    env.printer.print(&Step { result: PlanView::of(plan), next_steps })?;
    if plan.needs_signature() {
        env.printer.explain("each operator signs once; on one machine, add `--context NAME`");
    }
    Ok(Exit::Ok)
}

fn apply(args: &ApplyArgs, env: &Env) -> CommandResult {
    let plan = IncarnationPlan::read(&args.plan)?;
    let result = incarnation::apply(&plan, args.log.as_deref(), &args.config)?;
    let next = shell::quorate("recover verify").argument(args.plan.display()).flag("--wait");
    env.succeed(&Step { result, next_steps: vec![next.into()] })
}

async fn verify(args: &VerifyArgs, env: &Env) -> CommandResult {
    let plan = args.plan.as_deref().map(IncarnationPlan::read).transpose()?;
    let session = env.session()?;
    let result = verified(&session, plan.as_ref(), args.wait.span()).await?;
    let is_planned = |slot: &&OpenSlot| {
        plan.iter()
            .flat_map(IncarnationPlan::abandons)
            .any(|it| it.proposal().cluster.as_str() == slot.cluster)
    };
    let slots = result.open_slots.iter().filter(|slot| !is_planned(slot));
    let settle = result.agents_unsettled.first().map(|_| quorate_ops::settle::COMMAND.to_owned());
    let abandons = slots.map(|slot| slot.abandon.clone());
    let next_steps = settle.into_iter().chain(abandons).collect();
    env.printer.print(&Step { result, next_steps })?;
    match plan.filter(|plan| !plan.declarations().is_empty() || !plan.abandons().is_empty()) {
        Some(plan) => recover_declaration::open(&plan, &session, args.wait.span(), env).await,
        None => Ok(Exit::Ok),
    }
}

fn abort(args: &AbortArgs, env: &Env) -> CommandResult {
    let signed = match args.coordinator {
        None => incarnation::abort(&args.config)?,
        Some(id) => crate::env::runtime()?.block_on(async {
            let session = env.session()?;
            let signer = Signer::of(args.key.as_deref(), &session.context)?;
            incarnation::remote::abort(&session.client, &signer, id).await
        })?,
    };
    if let Some(out) = &args.out {
        // Only an earlier abort is overwritten.
        if files::read_note(out).is_ok_and(|bytes| bytes.starts_with(b"quorate-abort/")) {
            file::replace(out, &signed.to_bytes(), Replace::DURABLE)
                .map_err(|why| Failure::file(out, why))?;
        } else {
            files::create(out, &signed.to_bytes())?;
        }
    }
    env.succeed(&AbortView::of(&signed))
}
