//! The tables and the setup script for an agent beside a PostgreSQL server.

use std::fmt::Write as _;

use quorate_attest::shell;

use super::{Auth, Start, SystemMember, quoted};

pub(super) fn probe(member: &SystemMember) -> String {
    format!("postgres://{}", member.client)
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

pub(super) fn tables(own: &SystemMember, all: &[SystemMember]) -> String {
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
         [adapter.postgres]\ndata_dir = {}\nuser = {}\npassword_file = {}\n",
        quoted(&own.data_dir),
        quoted(user),
        quoted(password_file),
    );
    if let Some(dir) = &own.bin_dir {
        let _ = writeln!(file, "bin_dir = {}", quoted(dir));
    }
    file.push_str("\n[adapter.postgres.members]\n");
    for one in all {
        let _ =
            writeln!(file, "{} = {}", quoted(one.name.as_str()), quoted(&one.client.to_string()));
    }
    file
}

/// Builds the script that creates the data directory of `own`.
pub(super) fn setup(own: &SystemMember, all: &[SystemMember]) -> String {
    let word = |text: &str| shell::command([text]);
    let (user, password_file) = login(own);
    let others: Vec<_> = all.iter().filter(|one| one.name != own.name).collect();
    let hosts: Vec<_> = others.iter().map(|one| one.client.host.as_str()).collect();
    let ports: Vec<_> = others.iter().map(|one| one.client.port.to_string()).collect();
    let source = format!(
        "host={} port={} target_session_attrs=read-write application_name={}",
        hosts.join(","),
        ports.join(","),
        own.name
    );
    // With a single standby, waiting for it would let either member's loss stop all writes.
    let synchronous = if others.len() > 1 { "ANY 1 (*)" } else { "" };
    format!(
        r#"#!/bin/sh
# Creates this member's data directory, which must not exist or be empty. Run it as the agent's user:
# with `primary` for the first member of a new cluster, and with `standby` to copy the running primary.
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
    cat >>"$data/pg_hba.conf" <<'END'
host all all all scram-sha-256
host replication all all scram-sha-256
END
    ;;
standby)
    PGPASSWORD=$(head -n 1 "$password_file" | tr -d '\r')
    export PGPASSWORD
    source={source}
    # The primary may have been started a moment ago.
    tries=0
    until {is_ready} -q -d "$source" || [ $((tries += 1)) -ge 30 ]; do sleep 1; done
    {basebackup} -D "$data" -U "$user" -w -R --checkpoint=fast -d "$source"
    ;;
*)
    echo "usage: sh $0 primary|standby" >&2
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
    )
}
