//! Checks the preconditions of the restore that operators would propose after a loss of all data.

use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{Action, Preflight};
use quorate_systems as systems;

use crate::action::plan_of;
use crate::adapters::Adapters;
use crate::remediations::data::Backup;

/// The deadline of the adapter's calls, and that of the whole check.
const CALL: Duration = Duration::from_secs(15);
const LIMIT: Duration = Duration::from_secs(120);

/// Asks the adapter that would restore `backup` on `member` for its preconditions. The archive is not
/// unpacked, and nothing changes. [`Preflight::obstacles`] gives those that would refuse the restore.
pub(crate) async fn rehearse_restore(
    adapters: &Adapters,
    charter: &Charter,
    (cluster, member): (&ClusterId, &MemberId),
    backup: &Backup,
) -> Result<Preflight, String> {
    let system =
        &charter.cluster(cluster).ok_or("the charter lacks this cluster; amend it")?.adapter;
    let method = systems::declaration(system.as_str()).and_then(|it| it.backup_method.as_deref());
    let mut params = vec![format!("backup {}", backup.digest)];
    let (kind, target) = if let Some(method) = method {
        params.extend([format!("survivor {member}"), format!("method {method}")]);
        for other in charter.members(cluster).map(|line| &line.member).filter(|it| *it != member) {
            params
                .extend([format!("dead {other} attest:rehearsal"), format!("identity {other} -")]);
        }
        (Kind::DeclareDead, format!("cluster:{cluster}"))
    } else {
        (Kind::RestoreBackup, format!("member:{member}"))
    };
    let params: Result<_, _> = params.iter().map(|param| param.parse()).collect();
    let (Ok(target), Ok(params)) = (target.parse(), params) else {
        return Err("a member's name does not fit into a proposal; shorten it".to_owned());
    };
    let action = Action { kind, target, params };
    let adapter = adapters
        .named_by(system, kind)
        .map_err(|why| format!("{why}; a restore needs {}", quorate_member::service::MANAGERS))?;
    let plan = plan_of(system, &action);
    let prepared = tokio::time::timeout(LIMIT, adapter.prepare(&action, &plan, CALL)).await;
    let prepared = prepared.map_err(|_| "its preflight takes too long; check the store")?;
    Ok(Preflight::new(prepared.map_err(|why| why.to_string())?.preconditions))
}
