//! Finds the settings of this agent's member with which a failover or a rejoin would go wrong.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_member::host::join::join_all;
use quorate_member::host::launch::Launch;
use quorate_member::primitive::LIMIT;
use quorate_platform::file;
use quorate_proto::pb::v1::HostCheck;
use serde::Deserialize;

use super::client::literal;
use super::driver::within;
use super::session::Session;
use super::trouble::Refusal;
use super::{Postgres, disk};

/// The signal for a fast shutdown.
const SIGINT: i32 = 2;
/// The program that the installer names in `pg_ctl.conf`.
const GUARD: &str = "quorate-postgres";

/// Returns whether `pg_ctlcluster` would start the cluster with the configuration `folder` past its gate.
fn is_unguarded(folder: &Path) -> bool {
    let has = |name: &str, word: &str| {
        let text = file::read_text(folder.join(name), file::TEXT_BYTES_MAX).unwrap_or_default();
        text.lines().filter_map(|line| line.split('#').next()).any(|line| line.contains(word))
    };
    folder.join("start.conf").exists()
        && !has("start.conf", "disabled")
        && !has("pg_ctl.conf", GUARD)
}

/// Adds the option without which the guard refuses a start by `pg_ctlcluster`.
pub(crate) fn as_gated(launch: Launch) -> Launch {
    const PASSED: &str = "--options=--quorate.gate=passed";
    let words = launch.arguments_of("pg_ctlcluster").filter(|_| launch.script_at().is_none());
    let has = |wanted: &str| words.iter().flatten().any(|word| word == wanted);
    launch.with_arguments((has("start") && !has(PASSED)).then(|| PASSED.into()))
}

/// The answer to `limits.sql`.
#[derive(Deserialize)]
struct Installation {
    major: u32,
    /// Only a superuser sees it.
    directory: Option<PathBuf>,
    limits: Vec<Limit>,
}

#[derive(Deserialize)]
struct Limit {
    blocks: bool,
    fact: String,
    fix: String,
}

impl Postgres {
    pub(super) async fn find_limits(&self, deadline: Duration) -> Vec<HostCheck> {
        let members = self.client.members();
        let names = Vec::from_iter(members.iter().map(ToString::to_string)).join(",");
        let query = include_str!("limits.sql").replace(":members", &literal(&names));
        let asked = async {
            Session::open(&self.client.psql(&self.own)?)?.ask::<Installation>(&query).await
        };
        let server = match within(deadline, asked).await {
            Ok(server) => server,
            Err(why) => {
                let fact = format!("the server's settings are not checked: {why}");
                return vec![HostCheck::warning(
                    LIMIT,
                    fact,
                    "repeat this once the server answers",
                )];
            }
        };
        let mut checks =
            Vec::from_iter(server.limits.into_iter().map(|limit| match limit.blocks {
                true => HostCheck::failed(LIMIT, limit.fact, limit.fix),
                false => HostCheck::warning(LIMIT, limit.fact, limit.fix),
            }));
        if let Some(directory) = &server.directory {
            checks.extend(self.other_directory(directory).await);
        }
        checks.extend(self.unusable_rewind(server.major, deadline).await);
        checks.extend(Box::pin(self.open_bypass()).await);
        checks.extend(Box::pin(self.slow_stop()).await);
        let mut logins = Vec::new();
        for member in &members {
            if *member != self.own {
                logins.push(self.refused_replication(member, deadline));
            }
        }
        checks.extend(join_all(logins).await.into_iter().flatten());
        checks
    }

    async fn other_directory(&self, used: &Path) -> Option<HostCheck> {
        let configured = self.data_dir.clone();
        // A path that does not exist here may be one inside a container.
        let differs = move |used: &Path| {
            io::Result::Ok(Some(used.canonicalize()?) != configured.canonicalize().ok())
        };
        disk::at(used, differs).await.ok()?.then(|| {
            let (used, configured) = (used.display(), self.data_dir.display());
            let fact = format!("the server's data is in {used}, but the agent reads {configured}");
            HostCheck::failed(
                LIMIT,
                fact,
                "correct [adapter.postgres] data_dir, and restart the agent",
            )
        })
    }

    async fn open_bypass(&self) -> Option<HostCheck> {
        let config = self.config_file().await.ok().filter(|_| self.agent.is_armed())?;
        let found = disk::at(file::parent(&config), |folder| Ok(is_unguarded(folder))).await;
        let fix = if self.unit.is_some() {
            "run `sudo quorate up /etc/quorate/agent`, and keep its line in pg_ctl.conf"
        } else {
            "put `disabled` into the cluster's start.conf"
        };
        let fact = "pg_ctlcluster can start this server past its gate, so a former primary could \
                    become a second one";
        found.ok()?.then(|| HostCheck::warning(LIMIT, fact, fix))
    }

    async fn slow_stop(&self) -> Option<HostCheck> {
        let unit = self.unit.as_ref()?;
        unit.stops_without(SIGINT).await.ok()?.then(|| {
            let fact = format!(
                "{} does not stop the server with a fast shutdown, so a failover may have to kill it",
                unit.name
            );
            HostCheck::warning(LIMIT, fact, "give the unit KillMode=mixed and KillSignal=SIGINT")
        })
    }

    /// The check `programs` reports a `pg_rewind` that is missing.
    async fn unusable_rewind(&self, major: u32, deadline: Duration) -> Option<HostCheck> {
        let rewind = self.client.program("pg_rewind", &["--version"]).ok()?;
        let printed = rewind.succeeds(deadline).await.ok()?;
        let own: u32 =
            printed.split(|it: char| !it.is_ascii_digit()).find_map(|it| it.parse().ok())?;
        let (cause, fix) = if own != major {
            (
                format!("pg_rewind is of version {own} and the server of {major}"),
                "set [adapter.postgres] bin_dir to the server's programs, and restart the agent",
            )
        } else if rustix::process::geteuid().is_root() {
            ("pg_rewind refuses to run as root".to_owned(), "run the agent as the server's user")
        } else {
            return None;
        };
        Some(HostCheck::warning(LIMIT, format!("{cause}, so a former primary cannot rejoin"), fix))
    }

    /// Connects as this member would once `other` is the primary. Until then it may replicate as
    /// another user, and `all` in `pg_hba.conf` does not cover replication.
    async fn refused_replication(&self, other: &MemberId, deadline: Duration) -> Option<HostCheck> {
        let connection = self.client.connection(other).ok()? + " replication=true";
        let psql = self.client.program("psql", &["-XAtqw", "-d", &connection]).ok()?;
        let mut session = Session::open(&psql).ok()?;
        let why = within(deadline, session.ask::<u64>("SHOW server_version_num")).await.err()?;
        Refusal::of_login(&why).map(|_| {
            let (own, user) = (&self.own, &self.client.user);
            HostCheck::failed(
                LIMIT,
                format!("{own} could not replicate from {other} after a failover: {why}"),
                format!("allow `replication` for {user} from this host in pg_hba.conf on {other}, and reload"),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_debian_cluster_needs_the_guard_unless_it_is_disabled() {
        let folder = tempfile::tempdir().unwrap();
        assert!(!is_unguarded(folder.path()));
        for (start, options, expected) in [
            ("# disabled\nauto", "pg_ctl_options = ''", true),
            ("auto", "# pg_ctl_options = '-p /etc/quorate-postgres'", true),
            ("auto", "pg_ctl_options = '-p /etc/quorate-postgres' # a remark", false),
            ("disabled", "", false),
        ] {
            std::fs::write(folder.path().join("start.conf"), start).unwrap();
            std::fs::write(folder.path().join("pg_ctl.conf"), options).unwrap();
            assert_eq!(is_unguarded(folder.path()), expected, "{start} {options}");
        }
    }
}
