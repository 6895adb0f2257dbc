//! The member's readings: the commands of `[read]`, and what their output means.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Once;
use std::time::Duration;

use quorate_attest::id::ProposalId;
use quorate_attest::reading::data::Start;
use quorate_attest::reading::health::{Peer, Trouble};
use quorate_attest::reading::{Reading, ReadingProblem, Role};
use quorate_attest::{mutant, terminal};
use quorate_member::host::join::join_all;
use quorate_member::host::pending::Pending;
use quorate_member::own_ids::history_of;
use quorate_member::primitive::{
    DiskError, DiskRead, FileGroup, MemberReader, Opening, ReaderStyle, Symptom,
};
use quorate_proto::pb::v1::HostCheck;
use strsim::levenshtein;
use tokio_util::sync::CancellationToken;

use super::adapter::FileAdapter;
use super::file_watch::Run;
use super::flush::{Flushes, Log};
use super::installation::ASK;
use super::known_files::Listing;
use super::script::Script;
use super::settings::Source;
use super::{cause, members};

/// Each key, with the most wrong letters in a misspelling of it. Ordinary words such as `mode` and `service`
/// are close to the short keys.
const KEYS: [(&str, usize); 5] =
    [("participating", 2), ("serving", 1), ("role", 0), ("history", 1), ("position", 2)];
/// These keys are not checked for misspellings, because older files may print similar words as chatter.
const LATER_KEYS: [&str; 5] = [DURABLE, FLUSHED, LOG_WRITTEN, LOG_FLUSHED, MEMBER_ID];
const DURABLE: &str = "durable";
const FLUSHED: &str = "flushed";
const LOG_WRITTEN: &str = "log_written";
const LOG_FLUSHED: &str = "log_flushed";
const MEMBER_ID: &str = "member_id";
/// The start of each line of the member list.
const CLUSTER_MEMBER: &str = "cluster_member=";
/// A member that is still receiving its first copy may print this as its history.
const NIL_UUID: &str = "00000000-0000-0000-0000-000000000000";

/// The values that only the adapter needs, and that no reading carries.
#[derive(Debug, Default)]
pub(super) struct Details {
    log: Option<Log>,
    pub(super) files: Listing,
}

#[quorate_macros::async_impl]
impl MemberReader for FileAdapter {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        // The command that reads the disk may start the program, whose answers are not the member's.
        if self.is_being_read() {
            return Err("it is stopped, and its disk is being read".to_owned());
        }
        self.marker.remember(&self.here.data);
        let source = &self.here.file.read.running;
        let read = match Box::pin(self.ask_session(deadline)).await {
            Ok(None) => self.read(source, None, deadline, &CancellationToken::new()).await,
            Ok(Some(printed)) => {
                let read = self.parse_lines(&printed).transpose();
                read.unwrap_or_else(|| Err("it printed no reading".to_owned()))
                    .map_err(|why| format!("[read] session: {why}"))
            }
            Err(why) => Err(why),
        };
        let (mut reading, Details { log, files }) =
            read.inspect_err(|_| drop(self.flushes.send_replace(Flushes::default())))?;
        self.ids.learn(&mut reading);
        // Only the running agent keeps a memory.
        if let Some(readings) = self.agent.remembered().filter(|_| !files.is_empty()) {
            let known = readings.known;
            let run = if known.start() == Start::Refused {
                Run::Refused
            } else if known.is_decided || !self.agent.is_armed() {
                Run::Unchecked
            } else {
                Run::Checked
            };
            Box::pin(self.files.running(&mut reading, files, run)).await;
        }
        self.flushes.send_modify(|flushes| {
            reading.flushed = flushes.advance(&reading, log).max(reading.flushed);
        });
        if reading.position.is_some() && reading.history.is_none() {
            reading.history = self.here.cluster.as_str().parse().ok();
        }
        reading.forks = self.lineage.forks_of(reading.history.as_ref());
        let serving = reading.serving.filter(|_| !mutant::is("file-serving-ignored"));
        reading.serving = serving.or(reading.participating);
        self.test_has_data(&reading);
        if reading.participating == Some(true) {
            self.note_participation();
            self.note_filled();
            self.renew_session();
        }
        let is_out = reading.participating == Some(false);
        let stale = self.stale_list().filter(|_| !is_out).map(Box::new);
        let is_stale = stale.is_some();
        reading.trouble = reading.trouble.or(stale);
        reading.problem = match &reading.trouble {
            Some(trouble) if is_out || is_stale || reading.serving == Some(false) => {
                Some(format!("{}; {}", trouble.detail, trouble.cure))
            }
            Some(_) | None => is_out.then(|| {
                "it is not part of a quorum; start or reconnect the other members".to_owned()
            }),
        };
        Ok(reading)
    }

    async fn diagnose(&self, symptom: Symptom, deadline: Duration) -> Option<Trouble> {
        match symptom {
            Symptom::Unwell => {
                if self.is_being_read() {
                    return None;
                }
                let printed = self.printed_cause.borrow().clone();
                if printed.is_some() {
                    return printed;
                }
                self.here.find_cause(false, &self.values(), deadline).await
            }
            Symptom::Stopped => None,
            Symptom::FailedStart => self.here.find_cause(true, &self.values(), deadline).await,
        }
    }

    fn style(&self) -> ReaderStyle {
        let (interval, stop_code) = (self.here.file.read.interval, self.here.file.stop_code);
        ReaderStyle { interval, stop_code, replication: None, opens_disk: true }
    }

    async fn limits(&self, _deadline: Duration) -> Vec<HostCheck> {
        Box::pin(self.findings()).await
    }

    async fn files(&self, group: FileGroup, _: Duration) -> Result<Vec<PathBuf>, String> {
        Ok(match group {
            FileGroup::Data => {
                // `limits` reports a failure.
                let all = self.here.data_directories(&self.values()).await;
                all.unwrap_or_else(|_| vec![self.here.data.clone()])
            }
            FileGroup::Certificates => {
                let Some(script) = &self.here.file.certificates else { return Ok(Vec::new()) };
                // The exit code is ignored, because a search fails where the member has no certificate.
                let output = self.here.ask(script, &self.values(), ASK).await;
                let output =
                    output.inspect_err(|why| tracing::warn!(why, "cannot list the certificates"));
                let printed = output.map(|output| output.stdout).unwrap_or_default();
                let printed = String::from_utf8_lossy(&printed);
                let paths = printed.lines().map(str::trim).filter(|line| !line.is_empty());
                paths.map(|path| self.here.data.join(path)).collect()
            }
            FileGroup::Disks | FileGroup::Signing => Vec::new(),
        })
    }

    async fn read_disk(&self, of: DiskRead<'_>, _: Duration) -> Result<Reading, DiskError> {
        match of {
            DiskRead::Whole => self.read_stopped().await,
            DiskRead::ForStart => Box::pin(self.read_at_gate()).await,
            DiskRead::Held => {
                Box::pin(self.read_held(&mut self.disk.lent.clone(), self.step)).await
            }
            DiskRead::Listing(files) => {
                let files = Vec::from_iter(files.keys().map(PathBuf::as_path));
                self.here.check_backup(&self.values(), &files).await?;
                Ok(Reading::default())
            }
            DiskRead::Copy(_) | DiskRead::AnyData => Err(DiskError::Unsupported(None)),
        }
    }

    async fn open_disk(&self, occasion: Opening) -> bool {
        match occasion {
            Opening::Requested => return self.open_on_request().await,
            Opening::BeforeStart => Box::pin(self.open_before_start()).await,
            Opening::AtGate => Box::pin(self.open_at_gate()).await,
        }
        true
    }

    async fn was_started(&self) -> Option<bool> {
        // Only a disk with data stays unread. Without `has_data`, that may be a package's files.
        self.here.file.has_data.as_ref()?;
        let is_unread = self.lineage.last()?.known_problem() == Some(ReadingProblem::Pending);
        (is_unread && self.has_data().await == Ok(true)).then_some(true)
    }
}

impl FileAdapter {
    /// Ends a join, whose state transfer may also have removed the gate's marker.
    fn note_participation(&self) {
        let state = &self.here.state;
        let restored = self.marker.restore(&self.here.data).map_err(|why| why.to_string());
        let ended = match Pending::read(state) {
            Ok(Some(Pending::Join(_))) => Pending::remove(state),
            Ok(Some(Pending::Alone(_)) | None) | Err(_) => Ok(()),
        };
        if let Err(why) = restored.and(ended) {
            tracing::warn!(why, "the member's next start may be refused");
        }
    }

    /// Parses the member list. It only advises, so a mistake in it must not cost the whole reading.
    fn peers<'a>(&self, entries: impl Iterator<Item = &'a str>) -> Vec<Peer> {
        static WARNED: Once = Once::new();
        let entries = entries.filter(|_| !mutant::is("file-members-ignored"));
        members::parse(entries, &self.here.member).unwrap_or_else(|why| {
            WARNED.call_once(|| tracing::warn!(why, "the member list of [read] is ignored"));
            Vec::new()
        })
    }

    /// Notes the cause among the `printed` lines, and returns their reading if they have one.
    fn parse_lines(&self, printed: &str) -> Result<Option<(Reading, Details)>, String> {
        let trouble = cause::printed_in(printed, &self.here.file.causes, &self.values());
        self.printed_cause.send_replace(trouble.clone());
        let found = lines(printed)?;
        if found.is_empty() {
            return Ok(None);
        }
        let (mut reading, log) = reading_of(&found)?;
        let list = printed.lines().filter_map(|it| it.trim().strip_prefix(CLUSTER_MEMBER));
        reading.peers = self.peers(list);
        reading.trouble = trouble.map(Box::new);
        Ok(Some((reading, Details { log, files: Listing::parse(printed, number_in)? })))
    }

    /// Runs the commands of `source`. Their processes carry `order`, by which they can be found.
    pub(super) async fn read(
        &self,
        source: &Source,
        order: Option<&ProposalId>,
        deadline: Duration,
        stop: &CancellationToken,
    ) -> Result<(Reading, Details), String> {
        let values = &self.values();
        let run = |script: &Script| {
            let program = self.here.program(script, values);
            async move { program.run(order, deadline, stop).await }
        };
        let each = match source {
            Source::Lines(script) => {
                let ended = run(script).await;
                let printed = ended.as_ref().map(|it| String::from_utf8_lossy(&it.stdout));
                let read = self.parse_lines(&printed.unwrap_or_default());
                let output = script.success(ended)?;
                let read = read.map_err(|why| format!("{}: {why}", script.setting))?;
                return read.ok_or_else(|| script.silence("no reading", &output));
            }
            Source::Each(each) => each,
        };
        let mut ended = Vec::new();
        if order.is_some() {
            // Two commands that open the data would lock each other out.
            for (_, script) in each {
                ended.push(run(script).await);
            }
        } else {
            ended = join_all(each.iter().map(|(_, script)| run(script)).collect::<Vec<_>>()).await;
        }
        let (mut found, mut peers) = (BTreeMap::new(), Vec::new());
        for ((key, script), ended) in each.iter().zip(ended) {
            if *key == "members" {
                // Many systems list their members only while they have a quorum.
                let printed = script.success(ended).map(|it| it.stdout).unwrap_or_default();
                peers = self.peers(String::from_utf8_lossy(&printed).lines());
                continue;
            }
            let is_question = matches!(*key, "participating" | "serving");
            let value = match ended {
                // The shell has 126 and 127 for a program that it cannot run.
                Ok(output) if is_question && matches!(output.status.code(), Some(0..=125)) => {
                    output.status.success().to_string()
                }
                ended => {
                    let output = script.success(ended)?;
                    let printed = String::from_utf8_lossy(&output.stdout);
                    let last = printed.trim().lines().next_back().unwrap_or_default().trim();
                    // A pipeline hides the failure of its first command.
                    if last.is_empty() && *key == "position" {
                        return Err(script.silence("nothing", &output));
                    }
                    last.to_owned()
                }
            };
            found.insert(*key, value);
        }
        let (mut reading, log) = reading_of(&found).map_err(|why| format!("[read]: {why}"))?;
        reading.peers = peers;
        Ok((reading, Details { log, ..Details::default() }))
    }
}

/// Collects the `key=value` lines. Other lines are a client's chatter, unless they misspell a missing key.
fn lines(printed: &str) -> Result<BTreeMap<&'static str, String>, String> {
    let pairs = printed.lines().filter_map(|line| line.split_once('='));
    let pairs = Vec::from_iter(pairs.map(|(key, value)| (key.trim(), value.trim())));
    for (known, edits_max) in KEYS {
        let mut keys = pairs.iter().map(|(key, _)| *key);
        if !keys.clone().any(|key| key == known)
            && let Some(key) =
                keys.find(|key| levenshtein(&key.to_ascii_lowercase(), known) <= edits_max)
        {
            return Err(format!("it printed {}=; did you mean {known}=?", shown(key)));
        }
    }
    let last = |known: &'static str| {
        let (_, value) = pairs.iter().rfind(|(key, value)| *key == known && !value.is_empty())?;
        Some((known, (*value).to_owned()))
    };
    Ok(KEYS.into_iter().map(|(key, _)| key).chain(LATER_KEYS).filter_map(last).collect())
}

fn shown(value: &str) -> String {
    let start: String = value.chars().take(40).collect();
    let cut = if start.len() < value.len() { "…" } else { "" };
    format!("{}{cut}", terminal::escape(&start))
}

/// Parses a number, or a pair that compares by its term first.
fn number_in(value: &str) -> Option<u64> {
    let Some((term, counter)) = value.split_once(':') else { return value.parse().ok() };
    let part = |text: &str| text.parse::<u32>().ok().map(u64::from);
    Some((part(term)? << 32) | part(counter)?)
}

fn reading_of(found: &BTreeMap<&str, String>) -> Result<(Reading, Option<Log>), String> {
    let mut reading = Reading::default();
    let (mut written, mut flushed, mut by_id) = (None, None, None);
    for (key, value) in found.iter().filter(|(_, value)| !matches!(value.as_str(), "" | NIL_UUID)) {
        let wrong = |expected| format!("{key} is \"{}\"; print {expected}", shown(value));
        let word = value.to_ascii_lowercase();
        let answer = || match word.as_str() {
            "yes" | "true" | "on" | "1" => Ok(Some(true)),
            "no" | "false" | "off" | "0" => Ok(Some(false)),
            _ => Err(wrong("yes or no")),
        };
        let number = || {
            number_in(value)
                .map(Some)
                .ok_or_else(|| wrong("only a number, or TERM:COUNTER with two numbers of 32 bits"))
        };
        match *key {
            "participating" => reading.participating = answer()?,
            "serving" => reading.serving = answer()?,
            DURABLE => reading.copies = answer()?.map(u32::from),
            "role" => {
                reading.role = Some(match word.as_str() {
                    "writer" | "leader" | "primary" => Role::Writer,
                    "follower" | "candidate" | "secondary" | "standby" | "replica" => {
                        Role::Follower
                    }
                    "none" => Role::NotApplicable,
                    _ => return Err(wrong("writer, follower or none")),
                });
            }
            "history" => {
                // A fork adds the number of its decision to the name.
                let history = value.parse().ok().filter(|_| value.len() <= 160);
                let expected = "1 to 160 ASCII characters without spaces";
                reading.history = Some(history.ok_or_else(|| wrong(expected))?);
            }
            MEMBER_ID => {
                let expected = "1 to 128 ASCII characters without spaces";
                by_id = Some(history_of(value).ok_or_else(|| wrong(expected))?);
            }
            _ if value.parse::<i64>().is_ok_and(|number| number < 0) => {}
            FLUSHED => reading.flushed = number()?,
            LOG_WRITTEN => written = number()?,
            LOG_FLUSHED => flushed = number()?,
            _ => reading.position = number()?,
        }
    }
    reading.flushed = reading.flushed.min(reading.position);
    reading.history = reading.history.or(by_id);
    Ok((reading, written.zip(flushed).map(|(written, flushed)| Log { written, flushed })))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn read(printed: &str) -> Result<Reading, String> {
        Ok(reading_of(&lines(printed)?)?.0)
    }

    #[test]
    fn lines_become_a_reading_in_which_unknown_is_not_zero() {
        let reading =
            read("Connecting to x?a=b\nposition=7\r\nrole=Leader\nserving=\nparticipating=ON");
        let Reading { position, role, serving, participating, .. } = reading.unwrap();
        assert_eq!((position, role), (Some(7), Some(Role::Writer)));
        assert_eq!((serving, participating), (None, Some(true)));
        assert_eq!(read("position=2:7").unwrap().position, Some(0x2_0000_0007));
        assert_eq!(read("position=-1").unwrap().position, None);
        assert_eq!(read(&format!("history={NIL_UUID}")).unwrap().history, None);
    }

    #[test]
    fn a_position_is_flushed_only_as_far_as_the_file_says() {
        for (printed, flushed) in [
            ("position=7\nflush=on", None),
            ("position=7\nflushed=5", Some(5)),
            ("position=7\nflushed=9", Some(7)),
            ("flushed=5", None),
        ] {
            assert_eq!(read(printed).unwrap().flushed, flushed, "{printed}");
        }
    }

    #[test]
    fn chatter_that_resembles_a_key_is_ignored() {
        let chatter = "node=n1\nmode=a\ncode=0\nservice=b\nhistory_size=3\npositions=2\nposition=7";
        assert_eq!(read(chatter), Ok(Reading::at(Some(7))));
    }

    #[test]
    fn a_value_that_means_nothing_is_an_error() {
        for (printed, remedy) in [
            ("postion=7", "did you mean position=?"),
            ("position=0x7", "only a number"),
            ("position=99999999999999999999999", "only a number"),
            ("position=1:4294967296", "32 bits"),
            ("serving=maybe", "yes or no"),
            ("role=arbiter", "writer, follower or none"),
            ("log_flushed=1e3", "only a number"),
            ("member_id=a b", "without spaces"),
            ("history=a b", "without spaces"),
        ] {
            assert!(read(printed).unwrap_err().contains(remedy), "{printed}");
        }
    }
}
