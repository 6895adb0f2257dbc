//! Asks a running Redis for its state.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_attest::reading::data::RUN_HISTORY;
use quorate_attest::reading::health::{Trouble, cause};
use quorate_attest::reading::{Fork, Reading, Role};
use quorate_member::host::patience;
use quorate_member::transport::{Credentials, Server, Stream};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use zeroize::Zeroizing;

const LINE_BYTES_MAX: u64 = 4_096;
const TEXT_BYTES_MAX: usize = 1 << 20;
const MIN_REPLICAS: &str = "min-replicas-to-write";
const LOGIN: &str = "set [probe] auth to a user who may run PING, INFO and CONFIG GET";
const NOT_REDIS: &str = "the answer is not from Redis; check the probe's address and scheme";

/// The fields of `INFO`, with the answers that it leaves out.
#[derive(Debug, Default)]
pub(super) struct Info {
    fields: BTreeMap<String, String>,
    /// Whether Redis refuses writes because it cannot save.
    cannot_save: bool,
    /// The setting `min-replicas-to-write`, if it is in force and may be read.
    min_replicas: Option<u64>,
    settings: BTreeMap<&'static str, String>,
}

impl Info {
    pub(super) async fn ask(server: &Server, deadline: Duration) -> Result<Self, String> {
        Self::ask_with(server, &[], deadline).await
    }

    /// Also asks for the `settings` in force, as far as the login may read them.
    pub(super) async fn ask_with(
        server: &Server,
        settings: &[&'static str],
        deadline: Duration,
    ) -> Result<Self, String> {
        let asked = patience::timeout(deadline, Box::pin(Self::exchange(server, settings))).await;
        let asked = asked.unwrap_or_else(|_| Err("no answer in time; see its log".to_owned()));
        asked.map_err(|why| format!("cannot read Redis at {}: {why}", server.authority()))
    }

    async fn exchange(server: &Server, settings: &[&'static str]) -> Result<Self, String> {
        let credentials = server.access().credentials().map_err(|why| why.to_string())?;
        let stream = server.connect("redis").await.map_err(|why| why.to_string())?;
        let mut session = Session(BufReader::new(stream));
        let refused = |why: String| format!("{why}; {LOGIN}");
        let login = match &credentials {
            Some(Credentials::Password { user, password }) if user != "default" => {
                Some(session.call(&["AUTH", user, password]).await?)
            }
            // Redis before version 6 knows no users.
            Some(Credentials::Password { password, .. } | Credentials::Token(password)) => {
                Some(session.call(&["AUTH", password]).await?)
            }
            None => None,
        };
        // The server's text might repeat the password.
        let login = login.and_then(Result::err).map(|_| "it rejects the login".to_owned());
        let text = session.call(&["INFO"]).await?.map_err(|why| refused(login.unwrap_or(why)))?;
        let mut info = Self::parse(&text);
        let pong = session.call(&["PING"]).await?;
        info.cannot_save = pong.is_err_and(|why| why.starts_with("MISCONF"));
        if info.number("min_slaves_good_slaves").is_some() {
            let setting = session.call(&["CONFIG", "GET", MIN_REPLICAS]).await?;
            info.min_replicas = setting.ok().and_then(|value| value.parse().ok());
        }
        for name in settings {
            let value = session.call(&["CONFIG", "GET", name]).await?;
            info.settings.extend(value.ok().map(|value| (*name, value)));
        }
        Ok(info)
    }

    fn parse(text: &str) -> Self {
        let pairs = text.lines().filter_map(|line| line.split_once(':'));
        let fields = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { fields, ..Self::default() }
    }

    fn is(&self, name: &str, value: &str) -> bool {
        self.fields.get(name).is_some_and(|found| found == value)
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.fields.get(name)?.parse().ok()
    }

    pub(super) fn is_replica(&self) -> bool {
        self.is("role", "slave") && !self.is_sharded()
    }

    pub(super) fn is_primary(&self) -> bool {
        self.is("role", "master") && !self.is_sharded()
    }

    pub(super) fn has_replicas(&self) -> bool {
        self.number("connected_slaves").is_some_and(|count| count > 0)
    }

    /// Returns whether it has no append-only file, and data that its snapshot lacks.
    pub(super) fn has_unsaved_data(&self) -> bool {
        !self.is("aof_enabled", "1") && !self.is("rdb_changes_since_last_save", "0")
    }

    pub(super) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    pub(super) fn has_log(&self) -> bool {
        self.is("aof_enabled", "1")
    }

    pub(super) fn has_failed_to_log(&self) -> bool {
        self.is("aof_last_write_status", "err")
    }

    pub(super) fn has_failed_to_save(&self) -> bool {
        self.is("rdb_last_bgsave_status", "err") || self.has_failed_to_log()
    }

    /// Returns the time of its last save or else of its start, if its snapshot holds all its data.
    pub(super) fn saved_at(&self) -> Option<u64> {
        let is_saved = self.is("aof_enabled", "0") && !self.has_unsaved_data();
        self.number("rdb_last_save_time").filter(|_| is_saved)
    }

    /// Returns a text that changes with each save, rewrite and new history.
    pub(super) fn files_version(&self) -> String {
        let names =
            ["master_replid", "rdb_last_save_time", "rdb_saves", "aof_enabled", "aof_base_size"];
        names.map(|name| self.fields.get(name).map_or("", String::as_str)).join(" ")
    }

    pub(super) fn has_never_saved(&self) -> bool {
        self.is("rdb_saves", "0")
    }

    /// Returns whether it belongs to a Redis Cluster, which has one primary for each shard.
    fn is_sharded(&self) -> bool {
        self.is("cluster_enabled", "1")
    }

    /// Returns the reading of a server that has `role` in its cluster.
    pub(super) fn reading(&self, role: Option<Role>) -> Reading {
        let mut reading = Reading { role, ..Reading::default() };
        if self.is("loading", "1") {
            (reading.participating, reading.serving) = (Some(false), Some(false));
            reading.problem = Some("Redis is loading its data; wait for it".to_owned());
            return reading;
        }
        let is_cut_off = self.is("master_link_status", "down");
        reading.participating = Some(!is_cut_off);
        let (serving, refusal) = self.takes_writes();
        reading.serving = serving;
        let no_link = "its link to the primary is down; check the primary, `replicaof` and \
                       `masterauth`";
        reading.problem = is_cut_off.then_some(no_link).or(refusal).map(str::to_owned);
        if self.has_failed_to_save() {
            let cure = "check its disk and its log, then run BGSAVE";
            reading.trouble =
                Trouble::new(cause::NOT_SAVING, "its last save has failed", cure).map(Box::new);
        }
        // Only an append-only file is written before the answer.
        reading.copies = (role == Some(Role::Writer) && !self.has_log()).then_some(0);
        // The offsets of servers that do not replicate each other have nothing in common.
        if matches!(role, Some(Role::Writer | Role::Follower)) {
            let id = |name: &str| format!("{RUN_HISTORY}{}", self.fields.get(name)?).parse().ok();
            reading.history = id("master_replid");
            // Redis names the first byte that is not shared, or -1.
            let shared = self.number("second_repl_offset").map(|first| first.saturating_sub(1));
            let fork = id("master_replid2").zip(shared);
            reading.forks.extend(fork.map(|(history, shared)| Fork::new(history, shared)));
            // A server that has loaded an append-only file holds keys at offset 0.
            reading.position = self.number("master_repl_offset").filter(|offset| *offset > 0);
        }
        let is_database = |name: &String| {
            name.strip_prefix("db").is_some_and(|number| number.parse::<u32>().is_ok())
        };
        // Pings advance the offset of an empty server too.
        if !self.fields.keys().any(is_database) {
            reading.position = Some(0);
        }
        // The new history must appear with its first offset, or that looks like a fall from the old one.
        if reading.position.is_none() {
            (reading.history, reading.forks) = (None, Vec::new());
        }
        reading
    }

    /// Returns whether a write would be acknowledged, and the reason if a primary refuses it.
    fn takes_writes(&self) -> (Option<bool>, Option<&'static str>) {
        if !self.is("role", "master") {
            return (Some(false), None);
        }
        let limit = self.number("maxmemory").filter(|limit| *limit > 0);
        let exempt = self.number("mem_not_counted_for_evict").unwrap_or(0);
        let used = self.number("used_memory").map(|used| used.saturating_sub(exempt));
        let good = self.number("min_slaves_good_slaves");
        let failover = self.fields.get("master_failover_state");
        let refusal = if self.cannot_save {
            "Redis refuses writes because it cannot save; check its disk and its log"
        } else if good.is_some_and(|good| good < self.min_replicas.unwrap_or(1)) {
            "fewer replicas follow it than `min-replicas-to-write`; start them, or lower that"
        } else if limit.is_some() && used > limit && self.is("maxmemory_policy", "noeviction") {
            "Redis refuses writes because it has reached `maxmemory`; raise that, or delete keys"
        } else if failover.is_some_and(|state| state != "no-failover") {
            "Redis is handing over to a replica; wait for it"
        } else {
            let is_known = !self.is_sharded() && (good.is_none() || self.min_replicas.is_some());
            return (is_known.then_some(true), None);
        };
        (Some(false), Some(refusal))
    }
}

struct Session(BufReader<Stream>);

impl Session {
    /// Sends a command. Returns the last text of the answer, or Redis's refusal.
    async fn call(&mut self, words: &[&str]) -> Result<Result<String, String>, String> {
        let mut request = Zeroizing::new(format!("*{}\r\n", words.len()));
        for word in words {
            request.extend(["$", &word.len().to_string(), "\r\n", word, "\r\n"]);
        }
        self.0.write_all(request.as_bytes()).await.map_err(broken)?;
        self.0.flush().await.map_err(broken)?;
        let (mut left, mut last) = (1, String::new());
        while left > 0 {
            left -= 1;
            let mut line = String::new();
            (&mut self.0).take(LINE_BYTES_MAX).read_line(&mut line).await.map_err(broken)?;
            let (kind, rest) = line.trim_end().split_at_checked(1).ok_or(NOT_REDIS)?;
            match (kind, rest.parse::<usize>()) {
                ("-", _) => return Ok(Err(rest.trim_end_matches('.').to_owned())),
                ("+", _) => rest.clone_into(&mut last),
                ("*", Ok(count @ 0..=2)) => left += count,
                ("$", Ok(length @ 0..=TEXT_BYTES_MAX)) => {
                    let mut text = vec![0; length + 2];
                    self.0.read_exact(&mut text).await.map_err(broken)?;
                    String::from_utf8_lossy(&text).trim_end().clone_into(&mut last);
                }
                _ => return Err(NOT_REDIS.to_owned()),
            }
        }
        Ok(Ok(last))
    }
}

fn broken(error: impl ToString) -> String {
    format!("{}; see its log", error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRIMARY: &str = "role:master\nmaster_replid:bb\nmaster_replid2:aa\n\
                           master_repl_offset:90\nsecond_repl_offset:51\ndb0:keys=1\n";

    fn read(more: &str) -> Reading {
        Info::parse(&format!("{PRIMARY}{more}")).reading(Some(Role::Writer))
    }

    #[test]
    fn the_position_is_zero_exactly_without_keys() {
        assert_eq!(read("").position, Some(90));
        assert_eq!(read("").forks, ["run:aa 50".parse().unwrap()]);
        assert_eq!(read("second_repl_offset:-1").forks, []);
        let loaded = read("master_repl_offset:0");
        assert_eq!((loaded.position, loaded.history), (None, None));
        let empty = PRIMARY.replace("db0:keys=1", "");
        assert_eq!(Info::parse(&empty).reading(Some(Role::Writer)).position, Some(0));
        assert_eq!(Info::parse(&format!("{empty}loading:1")).reading(None).position, None);
        let alone = Info::parse(PRIMARY).reading(Some(Role::NotApplicable));
        assert_eq!((alone.history, alone.position), (None, None));
    }

    #[test]
    fn a_primary_that_refuses_writes_does_not_serve() {
        for (more, serving) in [
            ("", Some(true)),
            ("loading:1", Some(false)),
            ("min_slaves_good_slaves:0", Some(false)),
            ("min_slaves_good_slaves:1", None),
            ("maxmemory:5\nused_memory:6\nmaxmemory_policy:noeviction", Some(false)),
            ("maxmemory:5\nused_memory:6\nmaxmemory_policy:allkeys-lru", Some(true)),
            ("master_failover_state:waiting-for-sync", Some(false)),
        ] {
            assert_eq!(read(more).serving, serving, "{more}");
        }
    }
}
