//! The state of a recovery before the coordinators have a quorum again: the files that its machines
//! exchange, and a surviving host's suspension.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_coordinator::Config;
use quorate_coordinator::storage::recovered;
use quorate_proto::file;
use quorate_proto::hosts::{HostFile, HostState};

use super::collection::{self, Collection};
use super::plan_file::Plan;
use crate::failure::{Failure, LocalReason, chain};
use crate::session::{Options, Session};

/// The collections and the plan in one directory.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Exchange {
    /// The newest collection of each coordinator, without those of an earlier recovery.
    pub collections: Vec<PathBuf>,
    /// The plan, unless a collection that it does not name has arrived since.
    pub plan: Option<Plan>,
    /// The files of an earlier recovery, or of one that was aborted.
    outdated: Vec<PathBuf>,
}

impl Exchange {
    /// The name of the plan's file.
    pub const PLAN: &'static str = "recovery.plan";

    /// Reads the files in `directory`; an empty path is the current one.
    ///
    /// # Errors
    /// The directory cannot be listed, or the plan is damaged.
    pub fn read(directory: &Path) -> Result<Self, Failure> {
        let plan_path = directory.join(Self::PLAN);
        let listed = fs::read_dir(Path::new(".").join(directory));
        let entries = listed.map_err(|why| Failure::file(directory, why))?.flatten();
        let mut found: Vec<(SystemTime, PathBuf, Collection)> = entries
            .map(|entry| directory.join(entry.file_name()))
            .filter(|path| path.extension().is_some_and(|it| it == "collection"))
            .filter_map(|path| Some((modified(&path)?, path.clone(), collection::summary(&path)?)))
            .collect();
        found.sort_by_key(|(time, ..)| *time);
        let mut exchange = Self::default();
        if let Some(planned) = modified(&plan_path) {
            let plan = Plan::read(&plan_path)?;
            let is_named = |it: &Collection| {
                plan.incarnation().may_apply(it.coordinator, it.suspension.parse().ok())
            };
            let is_news = |time: &SystemTime, it: &Collection| *time > planned && !is_named(it);
            if found.iter().any(|(time, _, it)| is_news(time, it)) {
                // A plan that lacks signatures was never applied, so its collections still count.
                let old = found.extract_if(.., |(time, _, it)| {
                    plan.missing_signatures() == 0 && !is_news(time, it)
                });
                exchange.outdated = old.map(|(_, path, _)| path).chain([plan_path]).collect();
            } else {
                exchange.plan = Some(plan);
            }
        }
        let mut newest = BTreeMap::new();
        for (_, path, it) in found {
            exchange.outdated.extend(newest.insert(it.coordinator, path));
        }
        exchange.collections = newest.into_values().collect();
        Ok(exchange)
    }

    /// Renames the outdated files, so that a new plan can take their place.
    ///
    /// # Errors
    /// A file cannot be renamed.
    pub fn retire_outdated(&mut self) -> Result<(), Failure> {
        self.outdated.drain(..).try_for_each(|path| retire(&path))
    }

    /// Renames all files in `directory`, so that a later recovery does not take them for its own.
    ///
    /// # Errors
    /// A file cannot be renamed.
    pub fn retire(mut self, directory: &Path) -> Result<(), Failure> {
        self.retire_outdated()?;
        // The plan is last: collections without one ask for a new recovery.
        self.collections.iter().try_for_each(|path| retire(path))?;
        self.plan.map_or(Ok(()), |_| retire(&directory.join(Self::PLAN)))
    }
}

fn modified(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|it| it.modified()).ok()
}

fn retire(path: &Path) -> Result<(), Failure> {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".used-{}", crate::clock::now_ms()));
    match fs::rename(path, name) {
        // Another operator's run shares the directory.
        Err(why) if why.kind() == std::io::ErrorKind::NotFound => Ok(()),
        renamed => renamed.map_err(|why| Failure::file(path, why)),
    }
}

/// A coordinator's host, which is only read.
#[derive(Debug)]
pub struct SurvivingHost {
    config: Config,
}

impl SurvivingHost {
    /// Reads the coordinator's configuration.
    ///
    /// # Errors
    /// The file is missing or invalid.
    pub fn open(config: &Path) -> Result<Self, Failure> {
        Config::load(config).map(|config| Self { config }).map_err(|why| {
            Failure::local(LocalReason::ConfigInvalid, chain(&why))
                .help("name the surviving coordinator's configuration with `--config FILE`")
        })
    }

    /// Returns the coordinator's id.
    pub fn id(&self) -> u64 {
        self.config.id
    }

    /// Returns whether the host is suspended.
    pub fn is_suspended(&self) -> bool {
        super::host::is_suspended(&self.config.data_dir)
    }

    /// Returns whether `plan` is signed, and names the host's present suspension.
    pub fn can_apply(&self, plan: &Plan) -> bool {
        let record = HostFile::new(&self.config.data_dir).read().ok().flatten();
        let record = record.filter(|it| matches!(it.state, HostState::Suspended));
        plan.missing_signatures() == 0
            && plan.incarnation().may_apply(self.id(), record.and_then(|it| it.suspension))
    }

    /// Returns whether `plan` is the newest that was applied here.
    pub fn has_applied(&self, plan: &Plan) -> bool {
        let committed = recovered::incarnation(&self.config).ok().flatten();
        committed.is_some_and(|signed| signed.statement == *plan.incarnation())
    }

    /// Prepares calls to the coordinators with this one's certificate.
    ///
    /// # Errors
    /// The configuration names no client address, or its TLS files lack their usual names.
    pub fn session(&self, timeout: Duration) -> Result<Session, Failure> {
        let mut options = Options::new(timeout);
        let clients = self.config.clients.iter();
        options.endpoints = clients.map(|(id, address)| format!("{id}={address}")).collect();
        options.identity = Some(file::parent(&self.config.tls.certificate).to_owned());
        Session::open(&options)
    }
}
