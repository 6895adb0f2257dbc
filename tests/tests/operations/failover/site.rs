//! A guarded PostgreSQL cluster with a fake power supply, a record of its primaries, and a router.
//!
//! The real `fence_dummy` writes `off` to a file, and a thread then kills that host's processes.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_harness::deployment::is_confirmed;
use quorate_harness::poll;
use quorate_harness::postgres::{Client, Guarded, Hosts, MEMBERS, PASSWORD};
use quorate_harness::process::Daemon;
use quorate_tests::binary;
use quorate_tests::manual::transcript;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

pub(super) const TIMEOUT: Duration = Duration::from_secs(180);

/// Prints the server's time every 50 ms while it is a primary, from its own host.
const SAMPLE: &str = r#"while :; do
    printf '%s\n' "SELECT extract(epoch FROM clock_timestamp()) WHERE NOT pg_is_in_recovery() \\watch 0.05" |
        stdbuf -oL "$0" -XAtqw -d "$1" 2>/dev/null
    sleep 0.2
done"#;

/// The route is a file, and the keys are the roles that may log in.
const TABLES: &str = r#"
[adapter.postgres.route]
switch = ["sh", "-c", 'echo "$QUORATE_PRIMARY" > ../../route']
current = ["cat", "../../route"]

[adapter.revoke-key]
list = ["sh", "../../sql.sh", "SELECT rolname FROM pg_roles WHERE rolcanlogin"]
revoke = ["sh", "-c", 'sh ../../sql.sh "ALTER ROLE $QUORATE_PARAM_OLD_KEY NOLOGIN"']
"#;

pub(super) struct Site {
    samplers: Vec<Daemon>,
    power: Option<JoinHandle<()>>,
    has_ended: Arc<AtomicBool>,
    pub(super) guarded: Guarded,
    _dir: TempDir,
}

impl Site {
    pub(super) fn start() -> Self {
        Self::start_with(|_| Vec::new(), Guarded::start)
    }

    /// Gives `init` further options, and lets `start` bring up the agents and their members.
    pub(super) fn start_with(
        more: impl FnOnce(&Hosts) -> Vec<String>,
        start: fn(&mut Guarded),
    ) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        for name in MEMBERS {
            std::fs::write(dir.path().join(format!("{name}.power")), "on").expect("a file");
        }
        let hosts = Hosts::new(dir.path());
        let sql = format!(
            "PGPASSWORD=$(cat ../../password) exec {} -XAtqw -d '{} target_session_attrs=read-write' -c \"$1\"\n",
            Hosts::program("psql"),
            hosts.connection(&[2, 1, 0]),
        );
        std::fs::write(hosts.dir.join("sql.sh"), sql).expect("a file");
        let status_file = format!("status_file={}/{{member}}.power", hosts.dir.display());
        let more = more(&hosts);
        let mut options =
            vec!["--fence-agent", "/usr/sbin/fence_dummy", "--fence-option", &status_file];
        options.extend(more.iter().map(String::as_str));
        let mut guarded = Guarded::init(&binary::quorate(), hosts, &options);
        for name in MEMBERS {
            let file = guarded.deployment.agent_config(name).with_file_name("postgres.toml");
            let text = std::fs::read_to_string(&file).expect("postgres.toml");
            // A broken device gets its full time, which by default is three minutes.
            let text = text.replace("\nagent = ", "\ntimeout_ms = 10000\nagent = ");
            std::fs::write(file, text + TABLES).expect("postgres.toml");
        }
        start(&mut guarded);
        let has_ended = Arc::<AtomicBool>::default();
        let (hosts, ended) = (Arc::clone(&guarded.hosts), Arc::clone(&has_ended));
        let power = Some(std::thread::spawn(move || supply_power(&hosts, &ended)));
        let mut site = Self { samplers: Vec::new(), power, has_ended, guarded, _dir: dir };
        (0..3).for_each(|at| site.sample(at));
        site.use_slots();
        site.hosts().write(&[0], "CREATE TABLE t (n int)").expect("the primary takes writes");
        let has_table = |at: u8| site.hosts().sql(&[at], "SELECT FROM t").is_some();
        site.wait("the standbys have the table", || has_table(1) && has_table(2));
        let confirms = |agent: &str, member: &str| {
            let folder = site.guarded.deployment.path(&format!("agent-{agent}"));
            agent == member || is_confirmed(&folder, "device", member)
        };
        site.wait("every device has said on", || {
            MEMBERS.iter().all(|agent| MEMBERS.iter().all(|member| confirms(agent, member)))
        });
        site
    }

    /// Gives each standby a replication slot, as PostgreSQL's manual advises.
    fn use_slots(&self) {
        for (at, name) in [(1, "n2"), (2, "n3")] {
            self.sql(0, &format!("SELECT pg_create_physical_replication_slot('{name}', true)"));
            self.set(at, "primary_slot_name", name);
        }
        self.wait("both standbys use their slots", || self.slots(0) == "n2:true n3:true");
    }

    /// Lists a server's replication slots, each with whether it is in use.
    pub(super) fn slots(&self, at: u8) -> String {
        let slot = "slot_name || ':' || active";
        self.sql(
            at,
            &format!("SELECT string_agg({slot}, ' ' ORDER BY slot_name) FROM pg_replication_slots"),
        )
    }

    pub(super) fn hosts(&self) -> &Hosts {
        &self.guarded.hosts
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.hosts().dir.join(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap_or_default().trim().to_owned()
    }

    /// Runs statements on a host, and returns their rows.
    #[track_caller]
    pub(super) fn sql(&self, at: u8, statements: &str) -> String {
        self.hosts()
            .sql(&[at], statements)
            .unwrap_or_else(|| panic!("{statements}\n{}", self.logs()))
    }

    pub(super) fn set(&self, at: u8, name: &str, value: &str) {
        self.sql(at, &format!("ALTER SYSTEM SET {name} = '{value}'"));
        self.sql(at, "SELECT pg_reload_conf()");
    }

    /// Lets the agents fail over although the loss is unknown.
    pub(super) fn allow_failover_loss(&self) {
        let key = |name| self.guarded.deployment.path(&format!("operators/{name}/key.pem"));
        let (is_done, said) = self.quorate(&format!(
            "charter set db/failover-loss=unknown --key {} --key {} --confirm=example.org/pg",
            key("ana").display(),
            key("ben").display()
        ));
        assert!(is_done, "{said}");
    }

    pub(super) fn signal(pid: &str, signal: Signal) {
        let pid = pid.parse().ok().and_then(Pid::from_raw).expect("a process id");
        kill_process(pid, signal).expect("the process runs");
    }

    /// Shuts down a host's server behind its agent's back.
    pub(super) fn stop_server(&self, at: u8) {
        let data = format!("-Dquorate/agent-{}/member", MEMBERS[usize::from(at)]);
        let output = self.hosts().command(at, &[&Hosts::program("pg_ctl"), "stop", &data]).output();
        assert!(output.expect("pg_ctl runs").status.success());
    }

    /// Ends a host without a packet.
    pub(super) fn lose_host(&self, at: u8) {
        self.hosts().network.set_connected(at, false).expect("a link");
        self.hosts().power_off(at);
    }

    pub(super) fn server_log(&self, member: &str) -> String {
        self.read(&format!("quorate/agent-{member}/data/member.log"))
    }

    /// Starts a client that follows the primary, and waits for its first rows.
    pub(super) fn client(&self) -> Client {
        self.sql(0, Client::TABLE);
        let client = Client::start(self.hosts(), &[1, 2, 0]);
        self.wait("the client writes", || client.count() > 5);
        client
    }

    /// Asserts that the new primary takes writes, and has every row that `client` knows of.
    pub(super) fn assert_keeps(&self, client: Client) {
        let before = client.count();
        self.wait("the client writes again", || client.count() > before);
        assert_eq!(client.lost(self.hosts(), &[1, 2]), Some(Vec::new()));
    }

    /// Shows the newest decision of `kind`; nothing if there is none.
    pub(super) fn newest(&self, kind: &str) -> String {
        let list = self.guarded.deployment.json(&["decision", "list", "--kind", kind]);
        let token = list["decisions"][0]["token"].as_str();
        token.map(|token| self.quorate(&format!("decision show {token}")).1).unwrap_or_default()
    }

    /// Waits until the newest decision of `kind` is effective and has its record, and shows it.
    pub(super) fn effective(&self, kind: &str) -> String {
        self.wait(&format!("an effective {kind}"), || {
            let shown = self.newest(kind);
            shown.lines().any(|line| {
                line.replace(',', " ").split_whitespace().take(2).eq(["state", "effective"])
            }) && shown.contains("execute:")
        });
        self.newest(kind)
    }

    fn sample(&mut self, at: u8) {
        let (psql, connection) = (Hosts::program("psql"), self.hosts().connection(&[at]));
        let mut command = self.hosts().command(at, &["sh", "-c", SAMPLE, &psql, &connection]);
        let log = self.path(&format!("{}.samples", MEMBERS[usize::from(at)]));
        self.samplers.push(Daemon::spawn(command.env("PGPASSWORD", PASSWORD), &log).expect("sh"));
    }

    /// Starts a host's agent again, but not its member.
    pub(super) fn boot(&mut self, at: u8) {
        // A fake boot keeps the kernel's boot id, so an earlier stop by hand would still count.
        let run = format!("quorate/agent-{}/data/member.run", MEMBERS[usize::from(at)]);
        std::fs::write(self.path(&run), "quorate-member-run/v1\nanother boot\nrunning\n")
            .expect("a file");
        self.sample(at);
        self.guarded.start_agent(at);
    }

    /// Returns the primary of every sample in the order of time, without repetitions. Two primaries
    /// at once would alternate in it.
    pub(super) fn primaries(&self) -> Vec<&'static str> {
        let mut samples: Vec<(f64, &'static str)> = Vec::new();
        for name in MEMBERS {
            let text = self.read(&format!("{name}.samples"));
            samples.extend(text.lines().filter_map(|line| Some((line.parse().ok()?, name))));
        }
        samples.sort_by(|one, other| one.0.total_cmp(&other.0));
        let mut names: Vec<&str> = samples.into_iter().map(|(_, name)| name).collect();
        names.dedup();
        names
    }

    /// Runs a command line that is split at spaces, and returns its output and whether it succeeded.
    pub(super) fn quorate(&self, line: &str) -> (bool, String) {
        let output = self.guarded.deployment.quorate(&line.split(' ').collect::<Vec<_>>());
        (output.status.success(), transcript(&output))
    }

    /// Runs a command with the confirmation that it asks for, and returns its JSON.
    fn confirmed(&self, line: &str) -> serde_json::Value {
        let line = format!("{line} --confirm=db -o json");
        let run =
            |line: &str| self.guarded.deployment.quorate(&line.split(' ').collect::<Vec<_>>());
        let mut output = run(&line);
        if let Some((_, rest)) = transcript(&output).split_once("--expect-answering ")
            && !output.status.success()
        {
            output = run(&format!("{line} --expect-answering {rest:.1}"));
        }
        assert!(output.status.success(), "{line}: {}\n{}", transcript(&output), self.logs());
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    /// Proposes an action as `ana`, and lets `others` approve it.
    pub(super) fn approve(&self, action: &str, others: &[&str]) {
        let created = self.confirmed(&format!("proposal create {action} --reason test --approve"));
        let id = created["proposal"]["id"].as_str().unwrap_or_else(|| panic!("{created}"));
        for operator in others {
            drop(self.confirmed(&format!("vote approve {id} --context {operator}")));
        }
    }

    /// Approves an action, and waits until it is effective.
    pub(super) fn decide(&self, action: &str, others: &[&str]) {
        let before = self.count("DECISION_STATE_EFFECTIVE");
        self.approve(action, others);
        self.wait(action, || self.count("DECISION_STATE_EFFECTIVE") > before);
    }

    /// Counts the decisions in `state`, without the restarts of members that were not set up yet.
    pub(super) fn count(&self, state: &str) -> usize {
        let list = self.guarded.deployment.json(&["decision", "list"]);
        let all = list["decisions"].as_array().into_iter().flatten();
        all.filter(|one| one["state"] == state && one["kind"] != "restart").count()
    }

    /// Waits for a condition, and shows what Quorate did if it never holds.
    pub(super) fn wait(&self, what: &str, mut holds: impl FnMut() -> bool) {
        let held = poll(TIMEOUT, || {
            std::thread::sleep(Duration::from_secs(1));
            holds().then_some(())
        });
        assert!(held.is_some(), "timed out: {what}\n{}", self.logs());
    }

    pub(super) fn logs(&self) -> String {
        let lists = ["status", "proposal list", "decision list"].map(|line| self.quorate(line).1);
        let logs = MEMBERS.map(|name| self.guarded.deployment.agent_log(name));
        [logs, lists].concat().join("\n")
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.has_ended.store(true, SeqCst);
        drop(self.power.take().map(JoinHandle::join));
    }
}

fn supply_power(hosts: &Hosts, has_ended: &AtomicBool) {
    let mut was_off = [false; 3];
    while !has_ended.load(SeqCst) {
        for ((at, name), was_off) in (0..).zip(MEMBERS).zip(&mut was_off) {
            let state = std::fs::read(hosts.dir.join(format!("{name}.power"))).unwrap_or_default();
            if !std::mem::replace(was_off, state == b"off") && *was_off {
                hosts.power_off(at);
            }
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}
