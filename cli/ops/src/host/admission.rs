//! Brings a host's new roles from no key to complete folders, and keeps its door open meanwhile.
//!
//! The grant is stored before it is used, and deleted last, so an interrupted run needs no operator.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::shell;
use quorate_coordinator::storage::letters::{Letter, Letters};
use quorate_platform::file::{self, Replace};
use quorate_platform::identity::Role;

use super::folder::State;
use super::{Host, Report};
use crate::admission::{self, Admission, Newcomer, Trust, is_in_use};
use crate::deployment::HostPort;
use crate::door::Doors;
use crate::door::process::{Process, Settings};
use crate::failure::Failure;
use crate::{clock, files, tls};

/// The verified grant, until all that follows from it is done.
const GRANT: &str = "admission.json";
const GRANT_BYTES_MAX: u64 = 8 << 20;
/// The unit that repeats this command while nobody else does.
const UNIT: &str = "quorate-up.service";

impl Host<'_> {
    /// Requests the roles `new`, and completes their folders if the grant has come.
    pub(super) async fn admit(&self, new: &[Role], report: &mut Report) -> Result<(), Failure> {
        let (saved, door) = (self.directory.join(GRANT), Process::of(&self.directory));
        let trust = self.file.trust(self.own.party.as_ref());
        let newcomer = match (saved.exists(), new) {
            (false, []) => None,
            (false, _) => self.request(new, &trust, report)?,
            (true, _) => Newcomer::open(&self.directory)?,
        };
        let Some(newcomer) = newcomer else {
            if new.is_empty() {
                self.await_certificates(report)?;
                return self.finish(&door, report).await;
            }
            report.waiting_for = Some("the operators' `quorate apply`".to_owned());
            return Ok(());
        };
        let doors = Doors::find(&self.file.network, door.address()).await;
        let mut found = Box::pin(self.find_grant(&newcomer, &trust, &doors)).await;
        // Others decide what a fetch returns, and the right grant may still follow.
        let may_follow = self.options.wait && self.options.grant.is_none() && !saved.exists();
        if may_follow && let Err(failure) = &found {
            let help = failure.help.as_deref().unwrap_or_default();
            report.waiting_for = Some(format!("another grant, because {failure}; {help}"));
            found = Ok(None);
        }
        if let Ok(Some(admission)) = &found {
            self.accept(&newcomer, admission, report)?;
            if self.options.dry_run {
                return Ok(());
            }
            if !self.await_certificates(report)? {
                Box::pin(self.hand_on(&doors, &admission.charter.statement)).await?;
                return self.finish(&door, report).await;
            }
        }
        let why = report.waiting_for.take();
        let why = why.unwrap_or_else(|| "the operators' `quorate apply`".to_owned());
        report.waits(newcomer.line.request.fingerprint(), newcomer.line.to_string(), why);
        if !self.options.no_start {
            self.open_door(&door, &newcomer, &trust, report).await?;
            self.leave_unit(report)?;
        }
        found.map(drop)
    }

    /// Makes the keys that are missing. A dry run returns only a request that exists.
    fn request(
        &self,
        new: &[Role],
        trust: &Trust,
        report: &mut Report,
    ) -> Result<Option<Newcomer>, Failure> {
        if trust.operators.len() < 2 {
            return Err(Failure::config(format!(
                "{}: a new host needs the keys of at least two operators, to verify its charter",
                self.file.path.display()
            ))
            .help("each operator runs `quorate apply --as NAME`; then copy the file here again"));
        }
        let listen = self.door_address().listen();
        let bound = TcpListener::bind((listen.ip(), 0));
        if !self.options.no_start && bound.is_err_and(|it| it.kind() == ErrorKind::AddrNotAvailable)
        {
            let why = format!("{} is not an address of this machine", self.own.address);
            return Err(self.file.refuse(self.own.line, why).help(
                "check --host, and give an address that `ip address` shows; behind NAT, give a DNS name",
            ));
        }
        let is_keyless = |role: &&Role| {
            let folder = self.folder(**role);
            folder.has_been_used() || !folder.key().exists()
        };
        let keyless = Vec::from_iter(new.iter().filter(is_keyless));
        report.changes.extend(keyless.iter().map(|role| format!("create the keys of the {role}")));
        let earlier = Newcomer::open(&self.directory).ok().flatten();
        if self.options.dry_run {
            return Ok(earlier.filter(|_| keyless.is_empty()));
        }
        let mut roles = self.file.roles(self.own);
        roles.coordinator.take_if(|_| !new.contains(&Role::Coordinator));
        roles.agent.take_if(|_| !new.contains(&Role::Agent));
        let newcomer = Newcomer::prepare(&self.directory, &self.file.network, &roles)?;
        if keyless.is_empty() && earlier.is_none_or(|it| it.line != newcomer.line) {
            report.changes.push("make a new request for the same keys".to_owned());
        }
        Ok(Some(newcomer))
    }

    async fn find_grant(
        &self,
        newcomer: &Newcomer,
        trust: &Trust,
        doors: &Doors,
    ) -> Result<Option<Admission>, Failure> {
        let read =
            |path: &Path| newcomer.verify(&files::read_at_most(path, GRANT_BYTES_MAX)?, trust);
        if let Some(given) = &self.options.grant {
            return read(given).map(Some);
        }
        let saved = self.directory.join(GRANT);
        let saved = saved.exists().then(|| read(&saved)).transpose()?;
        if saved.as_ref().is_some_and(Admission::is_certified) {
            return Ok(saved);
        }
        let coordinators = self.file.coordinators();
        let addresses = coordinators.iter().filter_map(|it| it.client().parse().ok());
        let fetched = newcomer.fetch(trust, doors, &Vec::from_iter(addresses)).await;
        match saved {
            // The operator who has the authority may answer later.
            Some(saved) => {
                Ok(fetched.ok().flatten().filter(Admission::is_certified).or(Some(saved)))
            }
            None => fetched,
        }
    }

    fn accept(
        &self,
        newcomer: &Newcomer,
        admission: &Admission,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let mut settings = admission::Settings::new();
        let folders = self.roles().map(|role| self.folder(role));
        for folder in folders.filter(|it| it.state() != State::Joined) {
            settings.insert(folder.role, self.first_settings(&folder, admission, report)?);
            report.changes.push(format!("create the store of the {}", folder.role));
        }
        let (saved, charter) = (self.directory.join(GRANT), &admission.charter.statement);
        let is_saved = file::read(&saved, GRANT_BYTES_MAX).is_ok_and(|it| it == admission.bytes);
        if !is_saved
            && self.change(report, format!("take the grant of the charter {}", charter.id()))
        {
            file::replace(&saved, &admission.bytes, Replace::DURABLE)
                .map_err(|why| Failure::file(&saved, why))?;
        }
        if !self.options.dry_run {
            newcomer.accept(admission, &settings)?;
            report.warnings.extend_from_slice(&admission.warnings);
        }
        Ok(())
    }

    /// Reports the certificates that a joined host still lacks, and returns whether there are any.
    fn await_certificates(&self, report: &mut Report) -> Result<bool, Failure> {
        let mut steps = Vec::new();
        for folder in self.roles().map(|role| self.folder(role)) {
            if folder.state() == State::Unfinished {
                return Err(Failure::file(&folder.path, "is unfinished, and its grant is gone")
                    .help(format!("add --replace={}", folder.role)));
            }
            if !folder.is_certified() {
                let install = shell::quorate("tls install").argument(folder.path.display());
                let install = install.argument("CERTIFICATE").option("--ca", "AUTHORITY");
                let request = folder.path.join(tls::REQUEST);
                steps.push(format!("have {} signed, and run `{install}`", request.display()));
            }
        }
        report.waiting_for =
            (!steps.is_empty()).then(|| format!("certificates: {}", steps.join("; ")));
        Ok(!steps.is_empty())
    }

    /// Moves the grants at the door into the new coordinator's mailbox, for those who come later.
    async fn hand_on(&self, doors: &Doors, charter: &Charter) -> Result<(), Failure> {
        let folder = self.folder(Role::Coordinator);
        let data = folder.path.join("data");
        if folder.state() != State::Joined || data.is_symlink() || is_in_use(&folder.path) {
            return Ok(());
        }
        let (mut letters, time) = (Letters::load(&data), clock::now()?);
        for letter in doors.read("grant/").await {
            let author = letter.author.parse().ok().filter(|it| charter.has_full_rights(it));
            let Some(author) = author else { continue };
            let letter = Letter { topic: letter.topic, author, time, body: letter.body };
            letters.post(letter).map_err(|why| Failure::file(&data, why))?;
        }
        Ok(())
    }

    /// Removes what only a waiting host has.
    async fn finish(&self, door: &Process, report: &mut Report) -> Result<(), Failure> {
        if door.is_open() {
            report.changes.push("close the door".to_owned());
        }
        if self.options.dry_run {
            return Ok(());
        }
        door.close().await?;
        if self.directory.join(GRANT).exists() && report.waiting_for.is_none() {
            self.forget_admission();
        }
        Ok(())
    }

    pub(super) fn forget_admission(&self) {
        // A grant that stays behind is only verified once more.
        drop(fs::remove_file(self.directory.join(GRANT)));
        Newcomer::forget(&self.directory);
    }

    /// Returns the port of a daemon that this host does not have yet.
    fn door_address(&self) -> HostPort {
        let coordinator = self.folder(Role::Coordinator);
        if coordinator.state() == State::Joined && coordinator.is_certified() {
            return self.own.agent_address();
        }
        self.own.door()
    }

    async fn open_door(
        &self,
        door: &Process,
        newcomer: &Newcomer,
        trust: &Trust,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let settings = Settings {
            listen: self.door_address().listen(),
            network: self.file.network.to_string(),
            request: newcomer.line.to_string(),
            operators: trust.operators.iter().map(|(key, _)| key.to_string()).collect(),
        };
        if !door.has(&settings)
            && self.change(report, format!("open the door at {}", settings.listen))
        {
            door.open(&settings).await?;
        }
        Ok(())
    }

    fn unit_path(&self) -> PathBuf {
        file::parent(&self.directory).join("systemd/system").join(UNIT)
    }

    /// Has systemd repeat this command until the host is admitted, also after a boot.
    fn leave_unit(&self, report: &mut Report) -> Result<(), Failure> {
        let Some(machine) = &self.machine else { return Ok(()) };
        let (source, path) = (&self.file.path, self.unit_path());
        let source = source.canonicalize().map_err(|why| Failure::file(source, why))?;
        // These files choose commands that run as root, and nobody would see the unit read them.
        let named = self.file.clusters.iter().flat_map(|it| &it.inputs);
        let named = named.map(|name| file::parent(&source).join(name));
        if let Some(open) =
            [source.clone()].into_iter().chain(named).find(|it| !only_root_writes(it))
        {
            report.warnings.push(format!(
                "other users than root can change {}, so no service completes this host: repeat this \
                 command after `quorate apply`, or keep the file in {}",
                open.display(),
                self.directory.display()
            ));
            return self.remove_unit(report);
        }
        // systemd expands specifiers and variables in `ExecStart=`, even between quotes.
        let source = source.to_string_lossy().replace('%', "%%").replace('$', "$$");
        let text = format!(
            "# `quorate up` removes this unit once the operators have admitted this host.\n\
             [Unit]\nDescription=Quorate: wait until this host is admitted\n\
             Wants=network-online.target\nAfter=network-online.target\nStartLimitIntervalSec=0\n\n\
             [Service]\nExecStart=/usr/bin/quorate up {source:?} --host {} --wait\n\
             Restart=on-failure\nRestartSec=10s\n\n[Install]\nWantedBy=multi-user.target\n",
            self.own.name
        );
        let is_there = file::read_text(&path, file::TEXT_BYTES_MAX).is_ok_and(|old| old == text);
        if is_there || !self.change(report, format!("start {UNIT}")) {
            return Ok(());
        }
        fs::create_dir_all(file::parent(&path))
            .and_then(|()| file::replace(&path, text.as_bytes(), Replace::DURABLE))
            .map_err(|why| Failure::file(&path, why))?;
        let steps: [&[&str]; 3] = [&["daemon-reload"], &["enable", UNIT], &["restart", UNIT]];
        steps.into_iter().try_for_each(|words| machine.systemctl(words).map(drop))
    }

    /// Removes the unit without stopping it: it may be this process, and otherwise ends by itself.
    pub(super) fn remove_unit(&self, report: &mut Report) -> Result<(), Failure> {
        let path = self.unit_path();
        let Some(machine) = self.machine.as_ref().filter(|_| path.exists()) else { return Ok(()) };
        if !self.change(report, format!("remove {UNIT}")) {
            return Ok(());
        }
        machine.systemctl(&["disable", UNIT])?;
        fs::remove_file(&path).map_err(|why| Failure::file(&path, why))?;
        machine.systemctl(&["daemon-reload"]).map(drop)
    }
}

/// Returns whether only root can change the file at the absolute `path`, or any step on the way to it.
/// Unlike the installer's check, it trusts no group. A sticky directory is no exception either: once the
/// file is gone from /tmp, anybody can put one there.
fn only_root_writes(path: &Path) -> bool {
    let is_closed = |step: &Path| match fs::read_link(step) {
        Ok(target) => only_root_writes(&file::parent(step).join(target)),
        Err(_) => step.metadata().is_ok_and(|it| it.uid() == 0 && it.mode() & 0o022 == 0),
    };
    // A loop of links does not exist, so the recursion ends.
    path.exists() && path.ancestors().all(is_closed)
}
