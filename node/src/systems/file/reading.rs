//! The member's readings: the commands of `[read]`, and what their output means.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Once;
use std::time::Duration;

use async_trait::async_trait;
use quorate_attest::id::ProposalId;
use quorate_attest::reading::health::{Peer, Trouble};
use quorate_attest::reading::{Reading, Role};
use quorate_attest::wording::DiskProblem;
use quorate_attest::{mutant, terminal};
use tokio_util::sync::CancellationToken;

use super::adapter::FileAdapter;
use super::flush::{Flushes, Log};
use super::installation::ASK;
use super::pending::Pending;
use super::placeholder::nearest;
use super::script::Script;
use super::settings::Source;
use super::{cause, members};
use crate::action::{DiskOpener, MemberReader};
use crate::host::join::join_all;
use crate::toolkit::own_ids::history_of;

const KEYS: [&str; 5] = ["participating", "serving", "role", "history", "position"];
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

#[async_trait]
#[quorate_macros::cache_send_proofs]
impl MemberReader for FileAdapter {
    async fn read_running(&self, deadline: Duration) -> Result<Reading, String> {
        // The command that reads the disk may start the program, whose answers are not the member's.
        if self.disk.is_being_read() {
            return Err("it is stopped, and its disk is being read".to_owned());
        }
        self.marker.remember(&self.here.data);
        let source = &self.here.file.read.running;
        let read = self.read(source, None, deadline, &CancellationToken::new()).await;
        let (mut reading, log) =
            read.inspect_err(|_| drop(self.flushes.send_replace(Flushes::default())))?;
        self.ids.learn(&mut reading);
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
        }
        let is_out = reading.participating == Some(false);
        reading.problem = match &reading.trouble {
            Some(trouble) if is_out || reading.serving == Some(false) => {
                Some(format!("{}; {}", trouble.detail, trouble.cure))
            }
            Some(_) | None => is_out.then(|| {
                "it is not part of a quorum; start or reconnect the other members".to_owned()
            }),
        };
        Ok(reading)
    }

    async fn diagnose(&self, deadline: Duration) -> Option<Trouble> {
        if self.disk.is_being_read() {
            return None;
        }
        let printed = self.printed_cause.borrow().clone();
        if printed.is_some() {
            return printed;
        }
        self.here.find_cause(&self.values(), deadline).await
    }

    fn stop_code(&self) -> Option<u8> {
        self.here.file.stop_code
    }

    async fn certificates(&self) -> Vec<PathBuf> {
        let Some(script) = &self.here.file.certificates else { return Vec::new() };
        // The exit code is ignored, because a search fails where the member has no certificate.
        let output = self.here.ask(script, &self.values(), ASK).await;
        let output = output.inspect_err(|why| tracing::warn!(why, "cannot list the certificates"));
        let printed = output.map(|output| output.stdout).unwrap_or_default();
        let printed = String::from_utf8_lossy(&printed);
        let paths = printed.lines().map(str::trim).filter(|line| !line.is_empty());
        paths.map(|path| self.here.data.join(path)).collect()
    }

    async fn read_disk(&self, _deadline: Duration) -> Result<Reading, String> {
        self.read_stopped().await
    }

    fn disk_opener(&self) -> Option<&dyn DiskOpener> {
        Some(self)
    }

    async fn was_started(&self) -> Option<bool> {
        // Only a disk with data stays unread. Without `has_data`, that may be a package's files.
        self.here.file.has_data.as_ref()?;
        let is_unread = self.lineage.last()?.disk_problem() == Some(DiskProblem::Pending);
        (is_unread && self.has_data().await == Ok(true)).then_some(true)
    }

    fn interval(&self) -> Option<Duration> {
        self.here.file.read.interval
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

    /// Runs the commands of `source`. Their processes carry `order`, by which they can be found.
    pub(super) async fn read(
        &self,
        source: &Source,
        order: Option<&ProposalId>,
        deadline: Duration,
        stop: &CancellationToken,
    ) -> Result<(Reading, Option<Log>), String> {
        let values = &self.values();
        let run = |script: &Script| {
            let program = self.here.program(script, values);
            async move { program.run(order, deadline, stop).await }
        };
        let each = match source {
            Source::Lines(script) => {
                let ended = run(script).await;
                let printed = ended.as_ref().map(|it| String::from_utf8_lossy(&it.stdout));
                let printed = printed.unwrap_or_default().into_owned();
                let trouble = cause::printed_in(&printed, &self.here.file.causes, values);
                self.printed_cause.send_replace(trouble.clone());
                let output = script.success(ended)?;
                let wrong = |why| format!("{}: {why}", script.setting);
                let found = lines(&printed).map_err(wrong)?;
                if found.is_empty() {
                    return Err(script.silence("no reading", &output));
                }
                let (mut reading, log) = reading_of(&found).map_err(wrong)?;
                let list = printed.lines().filter_map(|it| it.trim().strip_prefix(CLUSTER_MEMBER));
                reading.peers = self.peers(list);
                reading.trouble = trouble.map(Box::new);
                return Ok((reading, log));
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
        Ok((reading, log))
    }
}

/// Collects the `key=value` lines. Other lines are a client's chatter, unless they misspell a key.
fn lines(printed: &str) -> Result<BTreeMap<&'static str, String>, String> {
    let mut found = BTreeMap::new();
    for (key, value) in printed.lines().filter_map(|line| line.split_once('=')) {
        let (key, value) = (key.trim(), value.trim());
        let near =
            LATER_KEYS.into_iter().find(|later| *later == key).or_else(|| nearest(key, &KEYS));
        match near.filter(|_| !key.contains(' ')) {
            Some(known) if known != key => {
                return Err(format!("it printed {}=; did you mean {known}=?", shown(key)));
            }
            Some(known) if !value.is_empty() => drop(found.insert(known, value.to_owned())),
            Some(_) | None => {}
        }
    }
    Ok(found)
}

fn shown(value: &str) -> String {
    let start: String = value.chars().take(40).collect();
    let cut = if start.len() < value.len() { "…" } else { "" };
    format!("{}{cut}", terminal::escape(&start))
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
        let number = || value.parse::<u64>().map(Some).map_err(|_| wrong("only a number"));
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
mod tests {
    use std::path::Path;
    use std::process::{Command, Output};

    use super::*;
    use crate::systems::file::{SystemFile, Values};

    fn read(printed: &str) -> Result<Reading, String> {
        Ok(reading_of(&lines(printed)?)?.0)
    }

    /// Runs `script` on `data`, with the shell function `stub` in place of the system's program.
    fn run(script: &Script, stub: &str, values: Values, data: &Path) -> Output {
        let values = values.with_data(&data.to_string_lossy());
        let mut shell = Command::new("/bin/sh");
        shell.arg("-c").arg(format!("{stub}\n{}", script.text()));
        shell.envs(script.environment(&values)).output().unwrap()
    }

    #[test]
    fn lines_become_a_reading_in_which_unknown_is_not_zero() {
        let reading =
            read("Connecting to x?a=b\nposition=7\r\nrole=Leader\nserving=\nparticipating=ON");
        let Reading { position, role, serving, participating, .. } = reading.unwrap();
        assert_eq!((position, role), (Some(7), Some(Role::Writer)));
        assert_eq!((serving, participating), (None, Some(true)));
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

    /// A joining server writes its id only some time after its start.
    #[test]
    fn a_consul_server_participates_only_as_a_voter_that_has_an_entry_of_this_term() {
        const CONSUL: &str = "consul() { echo 'leader_addr = a:8300'; echo 'latest_configuration = \
            [{Suffrage:Voter ID:old Address:a:8300} {Suffrage:Nonvoter ID:new Address:b:8300}]'; \
            echo last_log_term = 9; echo last_snapshot_term = 10; echo term = TERM; }";
        let file = SystemFile::load("consul").unwrap();
        let Source::Lines(script) = &file.read.running else { panic!("it has one command") };
        for (id, term, expected) in [
            (None, "10", None),
            (Some(""), "10", Some(false)),
            (Some("new"), "10", Some(false)),
            (Some("old"), "10", Some(true)),
            (Some("old"), "11", Some(false)),
        ] {
            let data = tempfile::tempdir().unwrap();
            if let Some(id) = id {
                std::fs::write(data.path().join("node-id"), id).unwrap();
            }
            let fake = CONSUL.replace("TERM", term);
            let output = run(script, &fake, Values::new("dc1", "n2"), data.path());
            let reading = read(&String::from_utf8_lossy(&output.stdout)).unwrap();
            assert_eq!(reading.participating, expected, "{id:?}");
        }
    }

    #[test]
    fn an_unreadable_consul_disk_is_reported_with_its_cause() {
        const CONSUL: &str = "consul() { echo 'T [ERROR] agent: Error creating agent: no id'; \
            echo 'T [INFO]  agent: Exit code: code=1'; }";
        let file = SystemFile::load("consul").unwrap();
        let Some(Source::Lines(script)) = &file.read.stopped else { panic!("it has one command") };
        let data = tempfile::tempdir().unwrap();
        std::fs::create_dir(data.path().join("raft")).unwrap();
        std::fs::write(data.path().join("node-id"), "").unwrap();
        let output = run(script, CONSUL, Values::new("dc1", "n2"), data.path());
        assert!(!output.status.success());
        assert!(String::from_utf8_lossy(&output.stderr).ends_with("Error creating agent: no id\n"));
    }

    /// The joiner's script removes `sst_in_progress` when it is stopped.
    #[test]
    fn a_galera_disk_without_a_uuid_or_in_a_transfer_has_no_position() {
        const RECOVERY: &str = "galera_recovery() { echo --wsrep_start_position=7fec:49; }";
        let file = SystemFile::load("galera").unwrap();
        let Some(Source::Lines(script)) = &file.read.stopped else { panic!("it has one command") };
        for (state, is_copying, position) in [
            (Some("uuid: 7fec\nseqno: -1\n"), false, Some(49)),
            (Some("uuid: 7fec\nseqno: -1\n"), true, None),
            (Some("uuid: 0000-0000\nseqno: -1\n"), false, None),
            (Some(""), false, None),
            (None, false, None),
        ] {
            let data = tempfile::tempdir().unwrap();
            if let Some(state) = state {
                std::fs::write(data.path().join("grastate.dat"), state).unwrap();
            }
            if is_copying {
                std::fs::write(data.path().join("sst_in_progress"), "").unwrap();
            }
            let output = run(script, RECOVERY, Values::new("shop", "n1"), data.path());
            let reading = read(&String::from_utf8_lossy(&output.stdout)).unwrap();
            assert_eq!(reading.position, position, "{state:?}, copying: {is_copying}");
        }
    }

    #[test]
    fn a_running_galera_member_is_durable_only_if_it_flushes_each_commit() {
        let file = SystemFile::load("galera").unwrap();
        let Source::Lines(script) = &file.read.running else { panic!("it has one command") };
        for (setting, copies) in [(0, 0), (1, 1), (2, 0), (3, 1)] {
            let stub =
                format!("timeout() {{ printf 'innodb_flush_log_at_trx_commit\\t{setting}'; }}");
            let output = run(script, &stub, Values::new("shop", "n1"), Path::new("/data"));
            let reading = read(&String::from_utf8_lossy(&output.stdout)).unwrap();
            assert_eq!(reading.copies, Some(copies), "{setting}");
        }
    }

    #[test]
    fn flow_control_ends_a_galera_members_service_only_while_nothing_commits() {
        let file = SystemFile::load("galera").unwrap();
        let Source::Lines(script) = &file.read.running else { panic!("it has one command") };
        for (later, is_slow, serving, cause) in [
            (70, true, Some(false), Some("flow-control")),
            (70, false, Some(false), None),
            (71, true, None, None),
        ] {
            let stub = format!(
                "sleep() {{ :; }}; timeout() {{ case $* in \
                 *processlist*) printf '%s\\t%s\\n' wsrep_last_committed 70 read_only OFF \
                 wsrep_cluster_status Primary wsrep_reject_queries NONE \
                 wsrep_flow_control_active true wsrep_flow_control_requested {is_slow};; \
                 *) printf 'wsrep_last_committed\\t{later}';; esac; }}"
            );
            let output = run(script, &stub, Values::new("shop", "n1"), Path::new("/data"));
            let printed = String::from_utf8_lossy(&output.stdout);
            let trouble = cause::printed_in(&printed, &file.causes, &Values::default());
            assert_eq!(read(&printed).unwrap().serving, serving, "{printed}");
            assert_eq!(trouble.as_ref().map(|it| it.cause.as_str()), cause);
        }
    }

    #[test]
    fn a_galera_disk_is_durable_until_it_joins_a_cluster_after_its_clean_stop() {
        const RECOVERY: &str = "galera_recovery() { echo --wsrep_start_position=7fec:49; }";
        let file = SystemFile::load("galera").unwrap();
        let Some(Source::Lines(script)) = &file.read.stopped else { panic!("it has one command") };
        for (saved, kept, has_view, copies) in [
            (49, 4, false, Some(1)),
            (-1, 49, false, Some(1)),
            (-1, 49, true, None),
            (-1, 4, false, None),
        ] {
            let data = tempfile::tempdir().unwrap();
            let write = |name: &str, text: &str| std::fs::write(data.path().join(name), text);
            write("grastate.dat", &format!("uuid: 7fec\nseqno:   {saved}\n")).unwrap();
            write("clean_stop", &format!("seqno:   {kept}\n")).unwrap();
            if has_view {
                write("gvwstate.dat", "").unwrap();
            }
            let output = run(script, RECOVERY, Values::new("shop", "n1"), data.path());
            let reading = read(&String::from_utf8_lossy(&output.stdout)).unwrap();
            assert_eq!(reading.copies, copies, "{saved} {kept} {has_view}");
        }
    }

    #[test]
    fn a_value_that_means_nothing_is_an_error() {
        for (printed, remedy) in [
            ("postion=7", "did you mean position=?"),
            ("position=0x7", "only a number"),
            ("position=99999999999999999999999", "only a number"),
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
