//! The configuration and the setup script that `init` writes for an agent beside a PostgreSQL server.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::Path;

use quorate_attest::shell;
use quorate_member::profile::{
    Auth, Configure, FlagError, Flags, HostPort, Include, Start, SystemMember, Template,
    TestRecipe, by_name, quoted,
};

use super::admission;
use super::synchronous::SynchronousSet;

pub(crate) const PORT: u16 = 5432;
pub(crate) const PLAYBOOKS: &[(&str, &str)] = shipped!(
    "s35-node-crash.toml",
    "s43-unattended-failover.toml",
    "s43-switchover.toml",
    "s2-isolate-member.toml",
    "s21-activate-standby-region.toml"
);

pub(super) fn template() -> Template {
    Template { fails_over: true, ..Template::new(PORT, "postgres://{address}", Init) }
}

#[derive(Debug)]
struct Init;

impl Configure for Init {
    fn complete(
        &self,
        flags: &Flags,
        members: &mut [SystemMember],
        _: BTreeSet<HostPort>,
    ) -> Result<(), FlagError> {
        if !flags.has("--password-file") {
            return Err(FlagError::new("--adapter postgres needs a superuser's login")
                .help("add --user postgres --password-file FILE; the file must have mode 0600"));
        }
        if flags.has("--member-ca") {
            let why = "--member-ca does not apply to --adapter postgres";
            return Err(FlagError::new(why).help("for TLS, set `connection` in [adapter.postgres]"));
        }
        for member in members {
            member.bin_dir = flags.path("--pg-bin", &member.name)?.or_else(debian_postgres);
            if !flags.has("--fence-agent") {
                let why = "without --fence-agent, a lost primary is replaced only after two \
                           operators attest that its host is off";
                member.warnings.push(why.to_owned());
            }
        }
        Ok(())
    }

    fn write(&self, file: &mut Include, own: &SystemMember, all: &[SystemMember], _: &Flags) {
        file.text.push_str(&tables(own, all));
        file.setup = Some(setup(own, all));
        // The probe needs no login.
        file.access.clear();
    }
}

/// Returns the newest of the folders in which Debian keeps PostgreSQL's programs off the `PATH`.
fn debian_postgres() -> Option<String> {
    let entries = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let versions = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let folder = |version: &u32| format!("/usr/lib/postgresql/{version}/bin");
    versions
        .filter(|it| Path::new(&folder(it)).join("postgres").exists())
        .max()
        .map(|it| folder(&it))
}

pub(super) fn test_recipe() -> TestRecipe {
    let folder = debian_postgres().map(|folder| folder + "/").unwrap_or_default();
    let sql = "PGPASSWORD=test @bin/psql -XAtqw -h {host} -d postgres -U postgres -c";
    TestRecipe {
        programs: ["postgres", "psql"].map(|name| format!("{folder}{name}")).into(),
        data: "/var/lib/postgresql/data",
        flags: &["--user=postgres", "--password-file=/var/lib/postgresql/password"],
        stop_signal: "INT",
        commands: include_str!("test.toml").replace("@sql", sql).replace("@bin/", &folder),
    }
}

fn login(member: &SystemMember) -> (&str, &str) {
    match &member.access.auth {
        Some(Auth::Password { user, file }) => (user, file),
        Some(Auth::Token { .. }) | None => ("postgres", "postgres.password"),
    }
}

fn program(member: &SystemMember, name: &str) -> String {
    member.bin_dir.as_ref().map_or_else(|| name.to_owned(), |dir| format!("{dir}/{name}"))
}

fn tables(own: &SystemMember, all: &[SystemMember]) -> String {
    let mut file = match &own.start {
        Start::Command(command) => own.process_table(None, command),
        Start::Generated { .. } => {
            // Standbys copy the primary's files, so what differs between members is given here.
            let listen = own.client.listen();
            let (host, port) = (listen.ip().to_string(), listen.port().to_string());
            let postgres = program(own, "postgres");
            let words = [postgres.as_str(), "-D", &own.data_dir, "-h", &host, "-p", &port];
            own.process_table(None, &words.map(str::to_owned))
        }
        Start::Unit(unit) => format!(
            "\n# The unit must run `quorate gate`.\n[adapter.systemd]\nunit = {}\n",
            quoted(unit)
        ),
    };
    let (user, password_file) = login(own);
    // Writing to a String cannot fail.
    let _ = write!(
        file,
        "\n# The user must be a superuser.\n\
         [adapter.postgres]\n{}user = {}\npassword_file = {}\n",
        own.directory_keys(),
        quoted(user),
        quoted(password_file),
    );
    if let Some(dir) = &own.bin_dir {
        let _ = writeln!(file, "bin_dir = {}", quoted(dir));
    }
    file + "\n[adapter.postgres.members]\n" + &by_name(all.iter().map(|one| (one, &one.client)))
}

/// Builds the script that creates the data directory of `own`.
fn setup(own: &SystemMember, all: &[SystemMember]) -> String {
    let word = |text: &str| shell::command([text]);
    let (user, password_file) = login(own);
    let others: Vec<_> = all.iter().filter(|one| one.name != own.name).collect();
    let hosts: Vec<_> = others.iter().map(|one| one.client.host.as_str()).collect();
    let ports: Vec<_> = others.iter().map(|one| one.client.port.to_string()).collect();
    // The WAL receiver ignores `connect_timeout`, and would wait two minutes for a host that is off.
    let source = format!(
        "host={} port={} target_session_attrs=read-write tcp_user_timeout=3000 application_name={}",
        hosts.join(","),
        ports.join(","),
        own.name
    );
    // With a single standby, waiting for it would let either member's loss stop all writes.
    // Standbys copy this setting, so it names the primary too. `*` would let an archiver confirm commits.
    let set = SynchronousSet::any_of(all.iter().map(|one| &one.name));
    let synchronous = if others.len() > 1 { set.to_string() } else { String::new() };
    // pg_hba.conf would match a host name only through reverse DNS.
    let address = |one: &SystemMember| match one.client.host.parse::<IpAddr>() {
        Ok(address) => address.to_string(),
        Err(_) => format!("$(getent ahosts {} | cut -d ' ' -f 1)", word(&one.client.host)),
    };
    let addresses = Vec::from_iter(all.iter().map(address)).join(" ");
    let (before, after) = admission::around_network(user);
    format!(
        r#"#!/bin/sh
# Creates this member's data directory, which must not exist or be empty. Run it as the agent's user:
# with `primary` for the first member of a new cluster, and with `standby` to copy the running primary.
# If the primary has moved since this file was written, add its HOST:PORT.
set -eu
cd "$(dirname "$0")"
data={data}
user={user}
password_file={password_file}
case "${{1:-}}" in
primary)
    {initdb} -D "$data" -U "$user" --pwfile="$password_file" \
        --auth=scram-sha-256 --data-checksums --encoding=UTF8
    cat >>"$data/postgresql.conf" <<'END'

# A commit waits for one standby, so that a failover loses no acknowledged write.
synchronous_standby_names = '{synchronous}'
# Enough for a standby to catch up, and for pg_rewind after a failover.
wal_keep_size = 1GB
wal_retrieve_retry_interval = 1s
# TCP only: the agent's user may not be able to write to the default socket directory.
unix_socket_directories = ''
END
    {{
        printf '\n%s\n' '# The first line that matches decides. The superuser logs in only here and from members.'
        echo 'host all all samehost scram-sha-256'
        printf '%s\n' {addresses} | sort -u | while read -r address; do
            case $address in '') continue ;; *:*) bits=128 ;; *) bits=32 ;; esac
            printf '%s %s %s\n' {before} "$address/$bits" {after}
        done
        printf 'host all %s all reject\n' {role}
        echo 'host all all all scram-sha-256'
    }} >>"$data/pg_hba.conf"
    ;;
standby)
    PGPASSWORD=$(head -n 1 "$password_file" | tr -d '\r')
    export PGPASSWORD
    # The copy and the standby connect with the agent's settings for TLS.
    source="$(sed -nE "s/^ *connection *= *(\"([^\"]*)\"|'([^']*)').*/\2\3/p" ./*.toml) "{source}
    # A later keyword replaces an earlier one.
    [ -z "${{2:-}}" ] || source="$source host=$(echo "${{2%:*}}" | tr -d '[]') port=${{2##*:}}"
    # The primary may have been started a moment ago.
    tries=0
    until {is_ready} -q -d "$source" || [ $((tries += 1)) -ge 30 ]; do sleep 1; done
    {basebackup} -D "$data" -U "$user" -w -R --checkpoint=fast -d "$source"
    # A promoted primary still names the slot that it had as a standby.
    echo "primary_slot_name = ''" >>"$data/postgresql.auto.conf"
    ;;
*)
    echo "usage: sh $0 primary | standby [HOST:PORT]" >&2
    exit 2
    ;;
esac
"#,
        data = word(&own.data_dir),
        user = word(user),
        password_file = word(password_file),
        initdb = word(&program(own, "initdb")),
        basebackup = word(&program(own, "pg_basebackup")),
        is_ready = word(&program(own, "pg_isready")),
        source = word(&source),
        before = word(&before),
        after = word(&after),
        role = word(&admission::role(user)),
    )
}
