//! Which of this agent's checks count, kept across restarts in the file `checks.state`.
//!
//! A broken check often answers "no" instead of failing: `fence_virsh` says off for any output that it
//! does not know. While a member works, the true answer is "yes". So a "no" counts only from a check
//! that said "yes" then, with its present setting, and has not been contradicted since.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::id::{Digest, MemberId};
use quorate_platform::blocking;
use quorate_platform::state_file::{AssumeSafe, Body, Format, Found, Header};
use tokio::sync::watch;
use tokio::time::Instant;

/// The [`identity`] of each check, with its standing.
type Saved = Vec<(String, Standing)>;

/// The file in which the standings are stored.
pub const FILE: Format<Saved, AssumeSafe> = Format::new(
    "checks.state",
    Header::Checked("quorate-checks-state", 2..=2),
    Body::Text(
        |saved| saved.iter().map(|(check, it)| format!("{check} {}\n", it.word())).collect(),
        |text| text.lines().map(parse_line).collect(),
    ),
    "every check must be confirmed again",
);
/// The pause between two tests of a check that is not confirmed doubles from this one.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause between two tests of a confirmed check.
const PAUSE_MAX: Duration = Duration::from_secs(60);
const SAVE_RETRY: Duration = Duration::from_secs(10);

/// A kind of check. An agent has at most one of each kind for a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// The member's health probe.
    Probe,
    /// A power device of `[adapter.fence]`.
    Device,
    /// The program of a `[[fence]]` table.
    FenceProbe,
    /// The look at the data directory of a system file's member.
    HasData,
}

impl Check {
    const fn word(self) -> &'static str {
        match self {
            Self::Probe => "probe",
            Self::Device => "device",
            Self::FenceProbe => "fence-probe",
            Self::HasData => "has-data",
        }
    }
}

/// The result of comparing a check with a member that worked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It has not been seen to work on this host.
    Unconfirmed,
    /// It has been seen to work.
    Confirmed,
    /// It has been seen to give a wrong answer.
    Contradicted,
}

impl Standing {
    const ALL: [Self; 3] = [Self::Unconfirmed, Self::Confirmed, Self::Contradicted];

    const fn word(self) -> &'static str {
        match self {
            Self::Unconfirmed => "unconfirmed",
            Self::Confirmed => "confirmed",
            Self::Contradicted => "contradicted",
        }
    }
}

/// A check whose "no" does not count.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{}; {}", self.fact(), self.next_step())]
pub struct Unreliable {
    /// The kind of the check.
    pub check: Check,
    /// The member that it is about.
    pub member: MemberId,
    /// Otherwise it has never been confirmed.
    pub is_contradicted: bool,
}

impl Unreliable {
    /// Says why the check does not count.
    pub fn fact(&self) -> String {
        let (name, yes, no) = match self.check {
            Check::Probe => ("the probe", "passed", "failed"),
            Check::Device => ("the fence device", "said on", "said off"),
            Check::FenceProbe => ("the [[fence]] program", "denied a fence", "reported a fence"),
            Check::HasData => ("has_data", "found data", "found no data"),
        };
        let (never, answer) = if self.is_contradicted { ("", no) } else { ("has never ", yes) };
        format!("{name} of {0} {never}{answer} while {0} worked, so it does not count", self.member)
    }

    /// Says what would make it count.
    pub fn next_step(&self) -> String {
        const ATTEST: &str = "two operators must attest that the host is off";
        let (setting, meanwhile) = match self.check {
            Check::Probe => ("its probe", "only operators restart the member"),
            Check::Device => ("its table in [adapter.fence.devices]", ATTEST),
            Check::FenceProbe => (
                "its [[fence]] and [[peer]] tables (the program must deny a fence with an exit \
                 code up to 3 and no error output)",
                ATTEST,
            ),
            Check::HasData => ("has_data or [gate] directory", "the disk counts as unreadable"),
        };
        let start = if self.is_contradicted { "" } else { "start the member, or " };
        format!("{start}correct {setting} and restart the agent; until then, {meanwhile}")
    }
}

#[derive(Debug)]
struct Entry {
    setting: Digest,
    standing: Standing,
    /// The start of the last test, and the pause after it unless the check is confirmed.
    tested: Option<(Instant, Duration)>,
}

#[derive(Debug, Default)]
struct State {
    /// The folder of the file, once the agent runs. Outside a running agent nothing relies on a check, so all count.
    data_dir: Option<PathBuf>,
    entries: BTreeMap<(Check, MemberId), Entry>,
}

impl State {
    fn saved(&self) -> Saved {
        self.entries.iter().map(|(key, it)| (identity(key, it.setting), it.standing)).collect()
    }
}

/// Returns the part of a check's line that precedes its standing.
fn identity((check, member): &(Check, MemberId), setting: Digest) -> String {
    format!("{} {member} {setting}", check.word())
}

fn parse_line(line: &str) -> Option<(String, Standing)> {
    let (identity, word) = line.rsplit_once(' ')?;
    Some((identity.to_owned(), Standing::ALL.into_iter().find(|it| it.word() == word)?))
}

/// The standing of each check. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Confirmations(Arc<watch::Sender<State>>);

impl Confirmations {
    /// Adds a check with the values that determine its answer. Other values make it unconfirmed again.
    pub fn register(&self, check: Check, member: &MemberId, setting: &[String]) {
        let (key, setting) = ((check, member.clone()), Digest::of(setting.join("\0").as_bytes()));
        self.0.send_if_modified(|state| {
            let is_new = state.entries.get(&key).is_none_or(|entry| entry.setting != setting);
            if is_new {
                let entry = Entry { setting, standing: Standing::Unconfirmed, tested: None };
                state.entries.insert(key, entry);
            }
            is_new
        });
    }

    /// Gives the registered checks their saved standings. This call blocks.
    pub fn open(&self, data_dir: &Path, without_file: Standing) {
        let (saved, unsaved) = match FILE.inside(data_dir).read() {
            Ok(Found::Missing) => (BTreeMap::new(), without_file),
            Ok(Found::Intact(saved)) => (BTreeMap::from_iter(saved), Standing::Unconfirmed),
            Ok(Found::Damaged) => (BTreeMap::new(), Standing::Unconfirmed),
            Err(why) => {
                tracing::warn!(%why, "every check must be confirmed again");
                (BTreeMap::new(), Standing::Unconfirmed)
            }
        };
        self.0.send_modify(|state| {
            for (key, entry) in &mut state.entries {
                entry.standing = *saved.get(&identity(key, entry.setting)).unwrap_or(&unsaved);
            }
            state.data_dir = Some(data_dir.to_owned());
        });
        // Without the file, the next start of a new agent would look like an upgrade.
        self.save();
    }

    /// Writes the file, and returns whether that has worked. This call blocks.
    fn save(&self) -> bool {
        let Some(data_dir) = self.0.borrow().data_dir.clone() else { return true };
        let saved = self.0.borrow().saved();
        FILE.inside(&data_dir).write(&saved).inspect_err(|why| tracing::warn!("{why}")).is_ok()
    }

    /// Saves every change, for ever. No probe waits for the disk.
    pub async fn keep_saved(self) {
        let mut changes = self.0.subscribe();
        loop {
            let this = self.clone();
            if !blocking::run(move || this.save()).await.unwrap_or(false) {
                tokio::time::sleep(SAVE_RETRY).await;
            } else if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Records the result of comparing a check with a member that works.
    pub fn record(&self, check: Check, member: &MemberId, standing: Standing) {
        let has_changed = self.0.send_if_modified(|state| {
            let Some(entry) = state.entries.get_mut(&(check, member.clone())) else { return false };
            let has_changed = std::mem::replace(&mut entry.standing, standing) != standing;
            if has_changed {
                entry.tested = Some((Instant::now(), PAUSE_MIN));
            }
            has_changed
        });
        if has_changed && let Err(why) = self.counts(check, member) {
            tracing::warn!(%why, "a check is contradicted");
        }
    }

    /// Returns whether the next test of a costly check is due, and if so counts it as begun.
    pub fn begin_test(&self, check: Check, member: &MemberId) -> bool {
        let mut is_due = false;
        self.0.send_if_modified(|state| {
            let Some(entry) = state.entries.get_mut(&(check, member.clone())) else { return false };
            let is_confirmed = entry.standing == Standing::Confirmed;
            is_due = state.data_dir.is_some()
                && entry.tested.is_none_or(|(began, pause)| {
                    began.elapsed() >= if is_confirmed { PAUSE_MAX } else { pause }
                });
            if is_due {
                let pause = entry.tested.map_or(PAUSE_MIN, |(_, pause)| PAUSE_MAX.min(pause * 2));
                entry.tested = Some((Instant::now(), pause));
            }
            // The times are not saved.
            false
        });
        is_due
    }

    /// Checks that a "no" of this check counts.
    pub fn counts(&self, check: Check, member: &MemberId) -> Result<(), Unreliable> {
        let state = self.0.borrow();
        let entry =
            state.entries.get(&(check, member.clone())).filter(|_| state.data_dir.is_some());
        let is_contradicted = match entry.map(|entry| entry.standing) {
            None | Some(Standing::Confirmed) => return Ok(()),
            Some(Standing::Unconfirmed) => false,
            Some(Standing::Contradicted) => true,
        };
        Err(Unreliable { check, member: member.clone(), is_contradicted })
    }

    /// Lists the checks that do not count.
    pub fn unreliable(&self) -> Vec<Unreliable> {
        let all: Vec<_> = self.0.borrow().entries.keys().cloned().collect();
        all.iter().filter_map(|(check, member)| self.counts(*check, member).err()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts an agent that has one check of each kind for n2, all with this setting.
    fn start(folder: &Path, setting: &str, is_new_agent: bool) -> Confirmations {
        let checks = Confirmations::default();
        for check in [Check::Probe, Check::Device, Check::FenceProbe, Check::HasData] {
            checks.register(check, &"n2".parse().unwrap(), &[setting.to_owned()]);
        }
        checks.open(folder, if is_new_agent { Standing::Unconfirmed } else { Standing::Confirmed });
        checks
    }

    #[test]
    fn a_check_counts_from_its_yes_until_it_is_contradicted_or_changed() {
        let (folder, n2) = (tempfile::tempdir().unwrap(), "n2".parse().unwrap());
        let counts_after_restart =
            |setting| start(folder.path(), setting, false).counts(Check::Device, &n2).is_ok();
        let checks = start(folder.path(), "a", true);
        assert!(!counts_after_restart("a"), "a restart is no upgrade");
        for standing in [Standing::Confirmed, Standing::Contradicted, Standing::Confirmed] {
            checks.record(Check::Device, &n2, standing);
            assert!(checks.save());
            assert_eq!(counts_after_restart("a"), standing == Standing::Confirmed);
        }
        assert!(!counts_after_restart("b"));
    }
}
