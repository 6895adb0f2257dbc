//! `recover apply`: replaces a suspended survivor's store by that of the signed incarnation.

use std::path::{Path, PathBuf};

use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::signed::Signed;
use quorate_coordinator::app::suspended;
use quorate_coordinator::storage::recovered::{self, Builder};
use quorate_coordinator::storage::suspension;
use quorate_coordinator::tasks::suspension::old_quorum_is_back;
use quorate_proto::shell;
use serde::Serialize;

use super::collect::when_released;
use super::collection::Log;
use super::host::{Host, refused};
use super::plan_file::IncarnationPlan;
use super::roster::Reports;
use crate::failure::Failure;

/// The result of [`apply`].
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[allow(missing_docs, reason = "the names describe the fields")]
pub struct Applied {
    pub coordinator: u64,
    pub origin: String,
    pub epoch: u64,
    /// The number of kept entries.
    pub kept: u64,
    /// The folder with the replaced store.
    pub old_store: PathBuf,
    /// Whether an earlier run had committed this incarnation.
    pub repeated: bool,
}

/// Applies `plan` to the coordinator that `config` describes, and ends its host's suspension. It can
/// be repeated after a crash at any point. `log` holds the kept log if this host's collection does not.
///
/// # Errors
/// Signatures are missing, the plan does not name this host's suspension, a quorum of the old
/// coordinators answers, or the disk failed.
pub fn apply(
    plan: &IncarnationPlan,
    log: Option<&Path>,
    config: &Path,
) -> Result<Applied, Failure> {
    let host = Host::open(config, false)?;
    apply_to(&host, plan, log, &|| {
        suspended::hears_old_quorum(&host.config, plan.previous_charter())
    })
}

pub(super) fn apply_to(
    host: &Host,
    plan: &IncarnationPlan,
    log: Option<&Path>,
    hears_old_quorum: &dyn Fn() -> bool,
) -> Result<Applied, Failure> {
    let statement = plan.incarnation();
    let committed = recovered::incarnation(&host.config).map_err(|why| host.failed(why))?;
    let committed = committed.filter(|signed| signed.statement == *statement);
    let applied = Applied {
        coordinator: host.config.id,
        origin: statement.origin.to_string(),
        epoch: statement.epoch.get(),
        kept: statement.size.get(),
        old_store: recovered::old_store(&host.config, statement),
        repeated: committed.is_some(),
    };
    if committed.is_none() {
        check(plan, host)?;
        commit(plan, host, log.unwrap_or(&host.collection()), hears_old_quorum)?;
    }
    install(host, committed.as_ref().unwrap_or(plan.signed().0))?;
    Ok(applied)
}

/// Moves the store of a committed incarnation into place, and ends the suspension.
pub(super) fn install(host: &Host, signed: &Signed<IncarnationStatement>) -> Result<(), Failure> {
    recovered::install(&host.config).map_err(|why| {
        host.failed(why).help("correct that, then repeat this command; it continues from here")
    })?;
    // A later suspension belongs to the next recovery.
    if signed.statement.may_apply(host.config.id, host.suspension()?) {
        host.retire(signed)?;
    }
    Ok(())
}

/// Checks that the operators signed the plan for this key and this very suspension.
fn check(plan: &IncarnationPlan, host: &Host) -> Result<(), Failure> {
    let (id, missing) = (host.config.id, plan.missing_signatures());
    if missing > 0 {
        let unit = if plan.charter().has_parties() { "party(ies)" } else { "operator(s)" };
        return Err(refused(format!("the plan needs the signatures of {missing} more {unit}"))
            .help("each of them runs `quorate sign PLAN`"));
    }
    if !plan.charter().coordinator.contains(host.signer.vkey()) {
        return Err(refused(format!("coordinator {id} with this key is not in the plan"))
            .help("leave it suspended or stopped, and add a new one with `quorate up --replace=coordinator`"));
    }
    host.check_not_committed()?;
    let new = &plan.incarnation().origin;
    if let Some(seen) =
        host.record()?.map(|it| it.origin).filter(|it| it.incarnation >= new.incarnation)
    {
        return Err(refused(format!(
            "the plan's incarnation {new} has ended or was overtaken: this host has seen {seen}"
        ))
        .help("plan again with this host's newest collection"));
    }
    if plan.incarnation().may_apply(id, host.suspension()?) {
        return Ok(());
    }
    Err(refused(format!(
        "the suspension of coordinator {id} that the plan names has ended, so this host may have \
         cosigned since"
    ))
    .help("collect and plan again; operators sign the new plan with `--abort FILE`"))
}

fn commit(
    plan: &IncarnationPlan,
    host: &Host,
    log: &Path,
    hears_old_quorum: &dyn Fn() -> bool,
) -> Result<(), Failure> {
    // Holds the old store's lock. A restored host has no store.
    let _old = when_released(host)?;
    let failed = |why| {
        host.failed(format!("cannot write the new store: {why}"))
            .help("correct that, then repeat this command")
    };
    let mut builder =
        Builder::begin(&host.config, plan.charter(), host.signer.vkey()).map_err(failed)?;
    let mut written = Ok(());
    let kept = Log::read_with(log, |leaf| {
        if written.is_ok() {
            written = builder.keep(leaf);
        }
    })?;
    written.map_err(failed)?;
    let (history, statement) = (&kept.export.history, plan.incarnation());
    if (history.size(), history.root()) != (statement.size, statement.root) {
        let (have, want) = (history.size(), statement.size);
        let option = shell::command(["--log", &plan.report().source]);
        return Err(refused(format!(
            "{} holds {have} entries, which are not the {want} that the plan keeps",
            log.display()
        ))
        .help(format!("copy the plan's source to this host, and repeat this with `{option}`")));
    }
    kept.check_pinned(&host.charter, log)?;
    let reports = Reports::verify(&plan.roster_reports, &kept);
    if let Some(cluster) = reports.unsupported(history, plan.charter()) {
        return Err(Failure::unverified(format!(
            "no agent's report supports the plan's `roster-known` line for {cluster}"
        ))
        .help("use the unchanged file from `quorate recover plan`"));
    }
    // Last, because a long log takes its time.
    if hears_old_quorum() {
        let is_ordered = suspension::order(&host.config.data_dir).is_some();
        return Err(refused(old_quorum_is_back(host.config.id, is_ordered)));
    }
    // A new key gets this store, and no empty one later.
    quorate_platform::key_file::take_unused(&host.config.cosign_key)?;
    let (incarnation, charter) = plan.signed();
    builder.commit(incarnation, charter).map_err(failed)
}
