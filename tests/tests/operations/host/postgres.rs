//! A real PostgreSQL that the member depends on.

use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use quorate_harness::process::Daemon;
use quorate_harness::{ports, wait_until};
use tempfile::TempDir;

use super::{Site, WITHIN, assert_effective, assert_fails, example, run};

/// PostgreSQL refuses to run as root.
const AS_POSTGRES: [&str; 4] =
    ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"];

/// A server with the role `app` and three events, stopped when dropped.
struct Database {
    bin: String,
    data: String,
    port: u16,
    _dir: TempDir,
}

impl Database {
    /// Starts it, and gives the agent of n1 the example's tables.
    fn beside(site: &mut Site) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(0o777)).expect("a mode");
        let (home, port) = (dir.path().display().to_string(), ports::block(1));
        let bin = run(&["sh", "-c", "ls -d /usr/lib/postgresql/*/bin | tail -n 1"]);
        let this = Self { data: format!("{home}/data"), bin, port, _dir: dir };
        assert!(this.server("initdb", &["--no-sync", "-A", "trust"]));
        let settings = format!(
            "port = {port}\nlisten_addresses = '127.0.0.1'\nunix_socket_directories = ''\n"
        );
        super::append(format!("{}/postgresql.conf", this.data).as_ref(), &settings);
        assert!(this.server("pg_ctl", &["start"]));
        let schema = "CREATE ROLE app LOGIN; CREATE TABLE events AS SELECT generate_series(1, 3)";
        this.query("postgres", schema).expect("a schema");

        let pg_ctl = format!("\"{}\", \"{}/pg_ctl\"", AS_POSTGRES.join("\", \""), this.bin);
        let tables = example("postgresql")
            .replace("\"pg_ctl\"", &pg_ctl)
            .replace("/var/lib/postgresql/data", &this.data)
            .replace("5432", &port.to_string());
        let login = ["PGHOST=127.0.0.1", "PGUSER=postgres", "PGDATABASE=postgres"];
        site.prefix.extend(login.map(str::to_owned));
        site.prefix.push(format!("PGPORT={port}"));
        site.configure(0, &tables);
        site.operators().await_members();
        this
    }

    fn server(&self, program: &str, words: &[&str]) -> bool {
        let mut command = Command::new(AS_POSTGRES[0]);
        command.args(&AS_POSTGRES[1..]).arg(format!("{}/{program}", self.bin));
        command.args(["-D", &self.data]).args(words).current_dir("/");
        command.stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|it| it.success())
    }

    fn psql(&self, user: &str) -> Command {
        let mut command = Command::new("psql");
        command.args(["-XAt", "-h", "127.0.0.1", "-p", &self.port.to_string()]);
        command.args(["-U", user, "postgres"]);
        command
    }

    fn query(&self, user: &str, query: &str) -> Result<String, String> {
        let output = self.psql(user).args(["-c", query]).output().expect("psql is installed");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Opens idle sessions of `app` until there are `total`.
    fn hold_sessions(&self, held: &mut Vec<Daemon>, total: usize) {
        held.resize_with(total, || {
            self.psql("app").stdin(Stdio::piped()).spawn().expect("psql").into()
        });
        let count = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'";
        wait_until("they connect", WITHIN, || {
            self.query("postgres", count) == Ok(total.to_string())
        });
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        self.server("pg_ctl", &["stop", "-m", "immediate"]);
    }
}

#[test]
#[ignore = "needs root, PostgreSQL and redis-server"]
fn a_crashed_database_is_restarted_with_its_rows() {
    let mut site = Site::bare(&["s27"]);
    let database = Database::beside(&mut site);
    assert!(database.server("pg_ctl", &["stop", "-m", "immediate"]));
    assert!(database.query("app", "SELECT 1").is_err());
    let restart = "restart-dependency dependency:postgresql --executor n1 --playbook s27";
    assert_effective(site.operators().one(restart));
    assert_eq!(database.query("postgres", "SELECT count(*) FROM events"), Ok("3".into()));
}

#[test]
#[ignore = "needs root, PostgreSQL and redis-server"]
fn exhausted_connections_get_a_higher_limit_or_else_a_restart() {
    let mut site = Site::bare(&["s33"]);
    let (database, mut held) = (Database::beside(&mut site), Vec::new());
    let limit =
        || database.query("postgres", "SELECT rolconnlimit FROM pg_roles WHERE rolname = 'app'");
    let connects = || database.query("app", "SELECT 1");
    database.hold_sessions(&mut held, 3);
    database.query("postgres", "ALTER ROLE app CONNECTION LIMIT 2").expect("a limit");
    assert!(connects().is_err_and(|why| why.contains("too many connections")));

    let step = |kind: &str, more: &str| {
        site.operators().one(&format!("{kind} dependency:postgresql --executor n1 {more}"))
    };
    assert_fails(step("set-limits", "--playbook s33 --param value=3"), "the change was undone");
    assert_eq!(limit(), Ok("2".into()));
    assert_effective(step("restart-dependency", "--playbook s33"));
    assert!(connects().is_ok());

    held.clear();
    database.hold_sessions(&mut held, 2);
    assert!(connects().is_err());
    site.operators().ack("2");
    assert_effective(step("set-limits", "--param value=20"));
    assert_eq!((limit(), connects()), (Ok("20".into()), Ok("1".into())));
}
