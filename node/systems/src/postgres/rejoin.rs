//! Turns this agent's stopped member into a standby.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::MemberId;
use quorate_attest::reading::Role;
use quorate_member::host::durable::ignore_missing;
use quorate_member::host::program::Program;
use quorate_member::primitive::step::Step;
use quorate_member::replication::Replication as _;
use quorate_platform::file;

use super::client::{PASSFILE, quoted};
use super::disk::{self, STANDBY_SIGNAL, at};
use super::driver::renewed;
use super::host_files::HostFiles;
use super::{ASK, Postgres, wal};

/// The offset of the cluster's state in `pg_control`, and its two values after an orderly shutdown.
const STATE_OFFSET: u64 = 16;
const SHUT_DOWN: [u64; 2] = [1, 2];

impl Postgres {
    pub(super) async fn rejoin(&self, primary: &MemberId, step: &Step) -> Result<(), String> {
        let time = step.left();
        let upstream = self.client.upstream(&self.own, primary)?;
        let host_files = HostFiles::new(&self.data_dir, self.agent.data_dir()?);
        host_files.finish_earlier(step).await?;
        // Not after the rewind: until it is a standby, a rewound directory cannot be recovered.
        self.name_members(primary, step).await?;
        let (own, leading) = (disk::read(&self.data_dir).await?, self.status(primary, ASK).await?);
        // Two promotions can choose one timeline number, and `pg_rewind` then finds nothing to undo.
        let theirs = &leading.reading;
        let is_twin = if own.history == theirs.history {
            own.role == Some(Role::Writer) || own.forks != theirs.forks
        } else {
            let at = theirs.forks.iter().position(|it| own.history.as_ref() == Some(&it.history));
            at.is_some_and(|at| theirs.forks.get(..at) != Some(own.forks.as_slice()))
        };
        if own.history.is_some() && is_twin {
            return Err(format!(
                "another promotion has used the timeline number of {}, so pg_rewind cannot repair \
                 it; replace {} with `pg_basebackup -R`, and propose it again",
                self.own,
                self.data_dir.display()
            ));
        }
        // A standby can follow unless it holds WAL from beyond the fork.
        if own.role != Some(Role::Follower) || own.ahead_of(&leading.reading).known > 0 {
            self.rewind(primary, &host_files, (step, time)).await.map_err(|why| {
                let data_dir = self.data_dir.display();
                format!("{why}; repair that, or replace {data_dir} with `pg_basebackup -R`, and propose it again")
            })?;
        }
        let line = self.client.passfile_line()?;
        at(&self.data_dir, move |data_dir| {
            drop_slots(data_dir)?;
            write_standby(data_dir, &upstream, line.as_ref().map(|it| it.as_str()))
        })
        .await
    }

    /// Each program gets `time`, because a `pg_rewind` that is cut off leaves an unusable directory.
    async fn rewind(
        &self,
        primary: &MemberId,
        host_files: &HostFiles<'_>,
        (step, time): (&Step, Duration),
    ) -> Result<(), String> {
        self.recover(&renewed(step, time)).await?;
        // Until its first checkpoint, a promoted server's control file shows the old timeline.
        self.client.change(primary, "CHECKPOINT;", &renewed(step, time)).await?;
        let (data_dir, source) =
            (self.data_dir.to_string_lossy(), self.client.connection(primary)?);
        let rewind =
            self.client.program("pg_rewind", &["-D", &data_dir, "--source-server", &source])?;
        host_files.set_aside(&renewed(step, time)).await?;
        let rewound = rewind.succeeds_in(&renewed(step, time)).await;
        host_files.put_back(&renewed(step, time)).await?;
        rewound.map(drop)
    }

    /// Completes crash recovery. `pg_rewind` would, but before version 15 it finds no configuration
    /// outside the data directory, and its checkpoint may remove WAL that the rewind needs.
    async fn recover(&self, step: &Step) -> Result<(), String> {
        let control = self.data_dir.join("global/pg_control");
        let control = at(&control, |path| file::read(path, file::TEXT_BYTES_MAX)).await?;
        // Single-user mode refuses a standby. The closed gate keeps it from starting as a primary.
        at(&self.data_dir.join(STANDBY_SIGNAL), |path| ignore_missing(fs::remove_file(path)))
            .await?;
        if SHUT_DOWN.contains(&wal::number::<4>(&control, STATE_OFFSET)) {
            return Ok(());
        }
        let mut config = OsString::from("--config-file=");
        config.push(self.config_file().await?);
        let server = Program::new([self.client.server_program()])
            .args(["--single", "--wal-keep-size=1TB", "-D"])
            .args([self.data_dir.as_os_str(), &config, "template1".as_ref()]);
        let server = Program { directory: Some(self.client.directory.clone()), ..server };
        server.succeeds_in(step).await.map(drop)
    }

    /// Returns the configured `postgresql.conf`, or else that of the server's last start.
    pub(super) async fn config_file(&self) -> Result<PathBuf, String> {
        let read = |path: &Path| file::read_text(path, file::TEXT_BYTES_MAX);
        let options = at(&self.data_dir.join("postmaster.opts"), read).await.unwrap_or_default();
        let last = config_of(&options).map(|path| self.client.directory.join(path));
        let defaults = last.into_iter().chain([self.data_dir.join("postgresql.conf")]);
        find_config(self.config_file.as_deref(), defaults)
    }
}

/// Returns the `named` file, or without a name the first of `defaults` that exists.
fn find_config(
    named: Option<&Path>,
    mut defaults: impl Iterator<Item = PathBuf>,
) -> Result<PathBuf, String> {
    let found = match named {
        Some(path) if path.is_file() => Some(path.to_owned()),
        Some(path) => {
            return Err(format!(
                "`config_file` in [adapter.postgres] names {path:?}, which is no file"
            ));
        }
        None => defaults.find(|path| path.is_file()),
    };
    let missing =
        "postgresql.conf was not found, and `config_file` in [adapter.postgres] names none";
    found.and_then(|it| std::path::absolute(it).ok()).ok_or_else(|| missing.to_owned())
}

/// Returns the configuration file that the text of `postmaster.opts` names.
fn config_of(options: &str) -> Option<PathBuf> {
    let words: Vec<&str> = options.split('"').skip(1).step_by(2).collect();
    let named = words.iter().rev().find_map(|word| {
        let (name, value) = word.split_once('=')?;
        (name.ends_with("config_file") || name.ends_with("config-file")).then(|| value.into())
    });
    let folder = words.iter().enumerate().rev().find_map(|(index, word)| {
        let joined = word.strip_prefix("-D")?;
        if joined.is_empty() { words.get(index + 1).copied() } else { Some(joined) }
    });
    named.or_else(|| Some(Path::new(folder?).join("postgresql.conf")))
}

/// Removes the stopped member's replication slots. Their consumers follow the new primary, so they would
/// hold back WAL for ever. `pg_rewind` does this only if it finds something to undo.
fn drop_slots(data_dir: &Path) -> io::Result<()> {
    let slots = data_dir.join("pg_replslot");
    for path in disk::names(&slots)?.iter().map(|name| slots.join(name)).filter(|it| it.is_dir()) {
        // The server fails on a slot without its state, but deletes one with this ending.
        let dropped = path.with_extension("tmp");
        if dropped != path {
            ignore_missing(fs::remove_dir_all(&dropped))?;
            fs::rename(&path, &dropped)?;
            file::sync_directory(&slots)?;
        }
        fs::remove_dir_all(dropped)?;
    }
    Ok(())
}

/// Durably configures the stopped member as a standby.
pub(super) fn write_standby(
    data_dir: &Path,
    upstream: &str,
    passfile_line: Option<&str>,
) -> io::Result<()> {
    let mut private = fs::OpenOptions::new();
    private.create(true).mode(0o600);
    if let Some(line) = passfile_line {
        let mut passfile =
            private.clone().write(true).truncate(true).open(data_dir.join(PASSFILE))?;
        passfile.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
        writeln!(passfile, "{line}")?;
        passfile.sync_all()?;
    }
    let mut settings = private.append(true).open(data_dir.join("postgresql.auto.conf"))?;
    // The new primary has no slot for this member.
    let lines = format!("\nprimary_conninfo = {}\nprimary_slot_name = ''\n", quoted(upstream));
    settings.write_all(lines.as_bytes())?;
    settings.sync_all()?;
    fs::File::create(data_dir.join(STANDBY_SIGNAL))?.sync_all()?;
    file::sync_directory(data_dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_configuration_file_is_not_replaced_by_a_default() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let defaults = || ["missing".into(), file.path().to_owned()].into_iter();
        assert_eq!(find_config(None, defaults()).unwrap(), file.path());
        assert!(
            find_config(Some(Path::new("mistyped")), defaults()).unwrap_err().contains("mistyped")
        );
    }

    #[test]
    fn the_last_start_names_the_configuration_file() {
        for (options, expected) in [
            (r#"postgres "-D" "/data" "-c" "config_file=/etc/a b.conf""#, Some("/etc/a b.conf")),
            (r#"postgres "--config-file=/etc/pg.conf" "-D" "/data""#, Some("/etc/pg.conf")),
            (r#"postgres "-D/etc/pg""#, Some("/etc/pg/postgresql.conf")),
            ("postgres", None),
        ] {
            assert_eq!(config_of(options), expected.map(PathBuf::from), "{options}");
        }
    }
}
