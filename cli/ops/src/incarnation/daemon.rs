//! `collect`, `apply` and `abort` as a coordinator runs them on an operator's order. It may not be able
//! to read its agents' files, so they suspend and resume themselves.

use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::head::CosignedHead;
use quorate_attest::id::Nonce;
use quorate_coordinator::Config;
use quorate_coordinator::storage::{recovered, suspension};
use quorate_coordinator::tasks::suspension::{AgentReports, RecoverySteps};
use quorate_proto::boot_wait::{HostFile, HostState};
use quorate_proto::names::last;

use super::collection::{self, Collection};
use super::host::{Host, refused};
use super::plan_file::IncarnationPlan;
use super::{abort, apply, collect};
use crate::failure::Failure;

/// The steps of one ordered suspension.
#[derive(Debug)]
pub struct Steps {
    /// The running coordinator's configuration.
    pub config: Config,
    /// The suspension's nonce.
    pub nonce: Nonce,
}

impl Steps {
    fn on_host<T>(&self, step: impl FnOnce(&Host) -> Result<T, Failure>) -> Result<(), String> {
        let done = Host::of_daemon(&self.config).and_then(|host| {
            if host.record()?.and_then(|it| it.suspension) != Some(self.nonce) {
                return Err(refused("another suspension has begun").help("repeat the command"));
            }
            step(&host)
        });
        done.map(drop).map_err(|failure| failure.with_help())
    }

    /// Returns the host's identity for its collection, whose log ends under `charter`.
    fn summary(
        &self,
        host: &Host,
        charter: &Charter,
        agents: &AgentReports,
    ) -> Result<Collection, Failure> {
        let mut own = charter.agents_on_host(host.config.id).into_iter().map(|it| it.key.name());
        if let Some(name) = own.find(|name| !agents.contains_key(*name)) {
            return Err(refused(format!("{name} shares this host and is not suspended")));
        }
        let listeners = agents.iter().filter_map(|(name, report)| {
            Some((last(name.as_str()).to_owned(), report.listener.parse().ok()?))
        });
        Ok(Collection {
            listeners: listeners.collect(),
            agents: agents.keys().map(ToString::to_string).collect(),
            ..collect::identity(host, &charter.origin, self.nonce)
        })
    }
}

impl RecoverySteps for Steps {
    fn is_collected(&self) -> bool {
        let summary = collection::summary(&self.config.data_dir.join(suspension::COLLECTION));
        summary.is_some_and(|it| it.suspension == self.nonce.to_string())
    }

    fn collect(&self, agents: &AgentReports) -> Result<(), String> {
        let heads = agents.values().filter_map(|it| CosignedHead::parse(&it.head).ok());
        self.on_host(|host| {
            host.check_not_committed()?;
            let survivor = collect::open(host)?;
            let survey = survivor.survey(&Vec::from_iter(heads));
            collect::from_store(host, (&survivor, &survey), None, |charter| {
                self.summary(host, charter, agents)
            })
        })
    }

    fn apply(
        &self,
        plan: &Path,
        log: Option<&Path>,
        hears_old_quorum: &dyn Fn() -> bool,
    ) -> Result<(), String> {
        self.on_host(|host| {
            apply::apply_to(host, &IncarnationPlan::read(plan)?, log, hears_old_quorum)
        })
    }

    fn abort(&self) -> Result<(), String> {
        self.on_host(abort::abort_on)
    }
}

/// Completes an ordered `apply`, or any abort, that a crash interrupted after its point of no return.
///
/// # Errors
/// The disk failed, or a `recover` command is at work on this host.
pub fn finish(config: &Config) -> Result<(), Failure> {
    let data_dir = &config.data_dir;
    let failed = |why: std::io::Error| Failure::file(data_dir, why);
    let Some(record) = HostFile::new(data_dir).read().map_err(failed)? else { return Ok(()) };
    let abort: Option<PathBuf> = record.suspension.map(|it| suspension::abort_path(data_dir, it));
    if record.state == HostState::Resumed && abort.is_some_and(|path| !path.exists()) {
        abort::save(&Host::of_daemon(config)?)?;
    } else if suspension::order(data_dir).is_some()
        && let Some(signed) = recovered::incarnation(config).map_err(failed)?
        && signed.statement.may_apply(config.id, record.suspension)
    {
        apply::install(&Host::of_daemon(config)?, &signed)?;
    }
    Ok(())
}
