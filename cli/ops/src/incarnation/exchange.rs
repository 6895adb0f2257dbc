//! The state of a recovery before the coordinators have a quorum again: the files that its machines
//! exchange, and a surviving host's suspension.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::Origin;
use quorate_attest::operator_statement::IncarnationStatement;
use quorate_attest::shell;
use quorate_coordinator::Config;
use quorate_coordinator::storage::recovered;
use quorate_platform::file;
use quorate_proto::boot_wait::{HostFile, HostState};

use super::collection::{self, Collection, Log};
use super::host::refused;
use super::plan_file::IncarnationPlan;
use crate::failure::{Failure, chain};
use crate::session::{Options, Session};

/// A collection whose log is older than another's by more than this may be of an aborted recovery.
const LAG_MAX_MS: u64 = 3_600_000;

/// The collections and the plan in one directory.
///
/// Only their contents tell those of an earlier recovery apart: a copy changes a file's time.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    /// The collections, without those of a replaced incarnation.
    pub collections: Vec<PathBuf>,
    /// The plan, unless a collection shows that its incarnation has run.
    pub plan: Option<IncarnationPlan>,
    outdated: Vec<PathBuf>,
    /// The refusal of files that may be of two recoveries of one log.
    doubt: Option<Failure>,
}

impl Exchange {
    /// The name of the plan's file.
    pub(crate) const PLAN: &'static str = "recovery.plan";

    /// Reads the plan in `directory`, if there is one.
    ///
    /// # Errors
    /// It is damaged, as it is while it is being copied.
    pub(crate) fn read_plan(directory: &Path) -> Result<Option<IncarnationPlan>, Failure> {
        let path = directory.join(Self::PLAN);
        let read = path.exists().then(|| IncarnationPlan::read(&path)).transpose();
        read.map_err(|it| it.help("copy it again, or move it away if it is of an earlier recovery"))
    }

    /// Reads the files in `directory`; an empty path is the current one.
    ///
    /// # Errors
    /// The plan is damaged.
    pub(crate) fn read(directory: &Path) -> Result<Self, Failure> {
        let plan = Self::read_plan(directory)?;
        // A directory that cannot be listed must not hold up a declaration, which needs no file.
        let entries = fs::read_dir(Path::new(".").join(directory)).into_iter().flatten().flatten();
        let mut found: Vec<(PathBuf, Option<Collection>)> = entries
            .map(|entry| directory.join(entry.file_name()))
            .filter(|path| path.extension().is_some_and(|it| it == "collection"))
            .map(|path| (path.clone(), collection::summary(&path)))
            .collect();
        found.sort_by(|one, other| one.0.cmp(&other.0));
        let path = directory.join(Self::PLAN);
        let mut exchange =
            Self::sort(&found, &path, plan.as_ref().map(IncarnationPlan::incarnation));
        exchange.plan = plan.filter(|_| !exchange.outdated.contains(&path));
        Ok(exchange)
    }

    /// Sorts the collections, each with its summary if that is readable, and the plan at `plan_path`.
    fn sort(
        found: &[(PathBuf, Option<Collection>)],
        plan_path: &Path,
        planned: Option<&IncarnationStatement>,
    ) -> Self {
        let number = |it: &Collection| it.origin.parse::<Origin>().ok().map(|it| it.incarnation);
        let newest = found.iter().filter_map(|(_, it)| it.as_ref().and_then(number)).max();
        let mut exchange = Self::default();
        let current = planned.filter(|it| newest < Some(it.origin.incarnation));
        if planned.is_some() && current.is_none() {
            exchange.outdated.push(plan_path.to_owned());
        }
        let floor = newest.max(current.map(|it| it.old_origin.incarnation));
        let mut unnamed = Vec::new();
        for (path, summary) in found {
            let is_named = |it: &Collection| {
                current
                    .is_some_and(|plan| plan.may_apply(it.coordinator, it.suspension.parse().ok()))
            };
            match summary.as_ref().filter(|it| !is_named(it)) {
                // A backup may be of an earlier incarnation.
                Some(it) if number(it) < floor && !it.restored => {
                    exchange.outdated.push(path.clone());
                }
                other => {
                    unnamed.extend(other.map(|it| (path.as_path(), it)));
                    exchange.collections.push(path.clone());
                }
            }
        }
        exchange.doubt = match current {
            Some(_) => unnamed.first().map(|(path, it)| unplanned(path, it)),
            None => unrelated(&unnamed),
        };
        exchange
    }

    /// Checks that the collections for a new plan are complete.
    ///
    /// # Errors
    /// One is damaged, as it is while it is being copied.
    pub(crate) fn check_copies(&self) -> Result<(), Failure> {
        let mut needed = self.collections.iter().filter(|_| self.plan.is_none());
        needed.try_for_each(|path| Log::read(path).map(drop))
    }

    /// Checks that the files are of one recovery.
    ///
    /// # Errors
    /// Their contents leave that open, so that an operator must say which ones count.
    pub(crate) fn check_belonging(&self) -> Result<(), Failure> {
        self.doubt.clone().map_or(Ok(()), Err)
    }

    /// Renames the outdated files, so that a new plan can take their place.
    ///
    /// # Errors
    /// A file cannot be renamed.
    pub(crate) fn retire_outdated(&mut self) -> Result<(), Failure> {
        self.outdated.drain(..).try_for_each(|path| retire(&path))
    }

    /// Renames all files in `directory`, so that a later recovery does not take them for its own.
    ///
    /// # Errors
    /// A file cannot be renamed.
    pub(crate) fn retire(mut self, directory: &Path) -> Result<(), Failure> {
        self.retire_outdated()?;
        // The plan is last: collections without one ask for a new recovery.
        self.collections.iter().try_for_each(|path| retire(path))?;
        self.plan.map_or(Ok(()), |_| retire(&directory.join(Self::PLAN)))
    }
}

/// Refuses a collection whose suspension the plan does not name. Either may be the older one.
fn unplanned(path: &Path, collection: &Collection) -> Failure {
    let (plan, path, id) = (Exchange::PLAN, path.display(), collection.coordinator);
    refused(format!("{plan} was not made from {path}, the suspension of coordinator {id}")).help(
        format!(
            "to go on with the plan, move {path} away; to plan again, move {plan} away, and whoever \
             has signed it adds `--abort FILE` with the file from `quorate recover abort --out FILE`"
        ),
    )
}

/// Refuses collections of which one may be left from a suspension that has ended.
fn unrelated(found: &[(&Path, &Collection)]) -> Option<Failure> {
    let mut pairs = found.iter().flat_map(|one| found.iter().map(move |other| (*one, *other)));
    pairs.find_map(|((path, one), (other_path, other))| {
        let (name, other_name) = (path.display(), other_path.display());
        if one.coordinator == other.coordinator && one.suspension != other.suspension {
            let id = one.coordinator;
            let message =
                format!("{name} and {other_name} are two suspensions of coordinator {id}");
            return Some(refused(message).help("move the one of the earlier attempt away"));
        }
        (other.certified_ms.saturating_sub(one.certified_ms) > LAG_MAX_MS).then(|| {
            let plan = shell::quorate("recover plan");
            let plan = found.iter().fold(plan, |plan, (path, _)| plan.argument(path.display()));
            let plan = plan.option("--out", Exchange::PLAN);
            refused(format!("the log in {name} is over an hour older than that in {other_name}"))
                .help(format!(
                    "if it is of an earlier attempt, move it away; if coordinator {} is suspended \
                     now, run `{plan}`, then this command again",
                    one.coordinator
                ))
        })
    })
}

fn retire(path: &Path) -> Result<(), Failure> {
    let name = file::with_suffix(path, &format!(".used-{}", crate::clock::now_ms()));
    match fs::rename(path, name) {
        // Another operator's run shares the directory.
        Err(why) if why.kind() == std::io::ErrorKind::NotFound => Ok(()),
        renamed => renamed.map_err(|why| Failure::file(path, why)),
    }
}

/// A coordinator's host, which is only read.
#[derive(Debug)]
pub(crate) struct SurvivingHost {
    config: Config,
}

impl SurvivingHost {
    /// Reads the coordinator's configuration.
    ///
    /// # Errors
    /// The file is missing or invalid.
    pub(crate) fn open(config: &Path) -> Result<Self, Failure> {
        Config::load(config).map(|config| Self { config }).map_err(|why| {
            Failure::config(chain(&why))
                .help("name the surviving coordinator's configuration with `--config FILE`")
        })
    }

    /// Returns the coordinator's id.
    pub(crate) fn id(&self) -> u64 {
        self.config.id
    }

    /// Returns whether the host is suspended.
    pub(crate) fn is_suspended(&self) -> bool {
        super::host::is_suspended(&self.config.data_dir)
    }

    /// Returns whether `plan` is signed, and names the host's present suspension.
    pub(crate) fn can_apply(&self, plan: &IncarnationPlan) -> bool {
        let record = HostFile::new(&self.config.data_dir).read().ok().flatten();
        let record = record.filter(|it| matches!(it.state, HostState::Suspended));
        plan.missing_signatures() == 0
            && plan.incarnation().may_apply(self.id(), record.and_then(|it| it.suspension))
    }

    /// Returns whether `plan` is the newest that was applied here.
    pub(crate) fn has_applied(&self, plan: &IncarnationPlan) -> bool {
        let committed = recovered::incarnation(&self.config).ok().flatten();
        committed.is_some_and(|signed| signed.statement == *plan.incarnation())
    }

    /// Prepares calls to the coordinators with this one's certificate.
    ///
    /// # Errors
    /// The configuration names no client address, or its TLS files lack their usual names.
    pub(crate) fn session(&self, timeout: Duration) -> Result<Session, Failure> {
        let mut options = Options::new(timeout);
        let clients = self.config.clients.iter();
        options.endpoints = clients.map(|(id, address)| format!("{id}={address}")).collect();
        options.identity = Some(file::parent(&self.config.tls.certificate).to_owned());
        Session::open(&options)
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::id::Nonce;
    use quorate_attest::leaf::Leaf;
    use quorate_attest::number::Incarnation;
    use quorate_world::World;

    use super::*;

    fn nonce(seed: u8) -> Nonce {
        Nonce::from_bytes(std::array::from_fn(|_| seed))
    }

    fn origin(number: u64) -> Origin {
        Origin { incarnation: Incarnation::new(number).unwrap(), ..World::new().origin() }
    }

    /// Returns the file `name`, with a suspension of `coordinator` under this incarnation.
    fn file(name: &str, number: u64, coordinator: u64, seed: u8) -> (PathBuf, Option<Collection>) {
        let (origin, suspension) = (origin(number).to_string(), nonce(seed).to_string());
        (name.into(), Some(Collection { coordinator, origin, suspension, ..Collection::default() }))
    }

    /// Returns the incarnation that follows `old` with one suspension of coordinator 1.
    fn planned(old: u64, seed: u8) -> IncarnationStatement {
        let world = World::new();
        let [Leaf::Incarnation(signed), _] =
            world.incarnation(origin(old + 1).incarnation, world.next_charter())
        else {
            panic!("an incarnation and its charter")
        };
        let statement = signed.statement;
        let reason = IncarnationStatement::reason_naming(&statement.reason, &[(1, nonce(seed))]);
        IncarnationStatement { old_origin: origin(old), reason: reason.unwrap(), ..statement }
    }

    fn sort(
        found: &[(PathBuf, Option<Collection>)],
        plan: Option<IncarnationStatement>,
    ) -> Exchange {
        Exchange::sort(found, Path::new("plan"), plan.as_ref())
    }

    fn names(paths: &[PathBuf]) -> Vec<&str> {
        paths.iter().map(|it| it.to_str().unwrap()).collect()
    }

    #[test]
    fn a_second_disaster_outdates_the_files_of_the_first() {
        let found = [file("first", 1, 1, 1), file("second", 2, 4, 2)];
        let exchange = sort(&found, Some(planned(1, 1)));
        assert_eq!(names(&exchange.outdated), ["plan", "first"]);
        assert_eq!(names(&exchange.collections), ["second"]);
        exchange.check_belonging().unwrap();

        let exchange = sort(&found[..1], Some(planned(2, 2)));
        assert_eq!(names(&exchange.outdated), ["first"]);
        exchange.check_belonging().unwrap();
    }

    #[test]
    fn a_plan_is_refused_beside_a_suspension_that_it_does_not_name() {
        sort(&[file("named", 1, 1, 1)], Some(planned(1, 1))).check_belonging().unwrap();
        let mut restored = file("restored", 1, 1, 2);
        restored.1.as_mut().unwrap().restored = true;
        for (found, old) in [(file("again", 1, 1, 2), 1), (file("late", 1, 2, 2), 1), (restored, 2)]
        {
            let exchange = sort(&[found], Some(planned(old, 1)));
            assert!(exchange.outdated.is_empty());
            assert!(exchange.check_belonging().unwrap_err().message.contains("was not made from"));
        }
    }

    #[test]
    fn collections_that_may_be_of_two_attempts_are_refused() {
        let refusal = |other| sort(&[file("a", 1, 1, 1), other], None).check_belonging().err();
        assert!(refusal(file("b", 1, 2, 2)).is_none());
        assert!(refusal(file("b", 1, 1, 2)).unwrap().message.contains("two suspensions"));
        let mut later = file("b", 1, 2, 2);
        later.1.as_mut().unwrap().certified_ms = LAG_MAX_MS + 1;
        let help = refusal(later).unwrap().help.clone().unwrap();
        assert!(help.contains("quorate recover plan a b --out recovery.plan"), "{help}");
    }

    #[test]
    fn a_collection_without_its_summary_is_not_left_out_of_a_plan() {
        let exchange = sort(&[(PathBuf::from("absent.collection"), None)], None);
        assert_eq!(names(&exchange.collections), ["absent.collection"]);
        exchange.check_copies().unwrap_err();
    }
}
