//! A cluster of `pg_createcluster` is adopted as the manual says, fails over, and rejoins.

use quorate_harness::postgres::{Guarded, Hosts, MEMBERS, PASSWORD};
use quorate_tests::manual::transcript;

use super::site::Site;

/// Creates and starts the cluster of the member `$1`, below the current folder instead of `/`.
const CREATE: &str = r#"
pg_createcluster -d "$PWD/data-$1" -l "$PWD/$1.log" -s "$PWD/etc-$1" -p 5432 -o listen_addresses='*' \
    -o wal_log_hints=on -o wal_keep_size=1GB -o cluster_name="$1" -o external_pid_file="$PWD/$1.pid" \
    -o log_statement=all -o ssl=off "$VERSION" main -- --no-sync --pwfile="$PWD/password"
printf 'host %s postgres all scram-sha-256\n' all replication >> "etc-$1/$VERSION/main/pg_hba.conf"
if [ "$1" != n1 ]; then
    rm -r "data-$1"
    pg_basebackup -d "$2" -D "data-$1" -R -c fast --no-sync
fi
rm -f "data-$1/host.key"
(umask 277; echo "$1" > "data-$1/host.key")
echo "application_name = '$1'" >> "data-$1/postgresql.auto.conf"
pg_ctlcluster --skip-systemctl-redirect "$VERSION" main start
"#;
const HAND_OVER: &str = r#"
pg_ctlcluster --skip-systemctl-redirect "$VERSION" main stop
echo disabled > "etc-$1/$VERSION/main/start.conf"
"#;

fn version() -> String {
    Hosts::program("").split('/').nth(4).expect("/usr/lib/postgresql/VERSION").to_owned()
}

fn run(hosts: &Hosts, at: u8, script: &str) {
    let name = MEMBERS[usize::from(at)];
    let mut command =
        hosts.command(at, &["sh", "-ec", script, "sh", name, &hosts.connection(&[0])]);
    command.env("PG_CLUSTER_CONF_ROOT", hosts.dir.join(format!("etc-{name}")));
    command.env("VERSION", version()).env("PGPASSWORD", PASSWORD);
    let output = command.output().expect("sh runs");
    assert!(output.status.success(), "{}", transcript(&output));
}

fn adopt(guarded: &mut Guarded) {
    for at in 0..3 {
        run(&guarded.hosts, at, &format!("mkdir etc-$1\n{CREATE}"));
    }
    for at in 0..3 {
        guarded.start_agent(at);
        run(&guarded.hosts, at, HAND_OVER);
        guarded.start_member(at);
    }
}

#[test]
#[ignore = "needs root, Debian's PostgreSQL and fence-agents; about 3 min"]
fn an_adopted_cluster_fails_over_and_rejoins_with_its_own_files_and_no_password_in_a_log() {
    let options = |hosts: &Hosts| {
        let (dir, server) = (hosts.dir.display(), Hosts::program("postgres"));
        let data = format!("{dir}/data-{{member}}");
        let config = format!("{dir}/etc-{{member}}/{}/main/postgresql.conf", version());
        let command = format!("{server} -D {data} -c config_file={config}");
        vec!["--data-dir".to_owned(), data, "--command".to_owned(), command]
    };
    let mut site = Site::start_with(options, adopt);
    site.wait("both standbys stream", || site.guarded.standbys_of(0) == "n2 n3");
    (0..3).for_each(|at| site.set(at, "synchronous_standby_names", "ANY 1 (*)"));
    let doctor = site.quorate("doctor").1;
    assert!(doctor.contains("synchronous_standby_names"), "{doctor}");

    site.allow_failover_loss();
    let client = site.client();
    site.lose_host(0);
    site.effective("failover");
    site.assert_keeps(client);
    let set = site.hosts().write(&[1, 2], "SHOW synchronous_standby_names");
    assert_eq!(set.as_deref(), Some(r#"ANY 1 ("n1", "n2", "n3")"#));

    std::fs::write(site.path("n1.power"), "on").expect("a file");
    site.hosts().network.set_connected(0, true).expect("a link");
    site.boot(0);
    site.wait("its agent learns", || {
        transcript(&site.guarded.quorate_on(0, &["gate"])).contains("was isolated by decision")
    });
    // With `*` in the set, any consumer may have confirmed what only n1 holds.
    site.decide("unisolate-member member:n1 --accept-loss any", &["ben"]);
    assert_eq!(site.sql(0, "SELECT status FROM pg_stat_wal_receiver"), "streaming");
    assert_eq!(site.slots(0), "");
    assert_eq!(site.read("data-n1/host.key"), "n1");
    assert!(site.read("data-n1/postgresql.auto.conf").contains("application_name = 'n1'"));
    let logs = MEMBERS.map(|name| site.server_log(name)).concat();
    assert!(logs.contains("parameter \"primary_conninfo\" changed"));
    assert_eq!(logs.lines().find(|line| line.contains("secret")), None);
}
