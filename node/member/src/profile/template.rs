//! The configuration that `init` derives from its flags for each member of a known system.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;

use quorate_attest::id::MemberId;

use super::{FlagError, Flags, HostPort, Start, SystemMember, chain, fence, member};

/// The script in an agent's folder that creates its member's data directory.
pub const SETUP_FILE: &str = quorate_proto::planner::SETUP_FILE;
/// The identity directory, in an agent's folder, with the certificate that `init` makes for its member.
pub const MEMBER_TLS: &str = "member-tls";
/// The flag that asks for such certificates.
pub const MAKE_CERTIFICATES: &str = "--make-certificates";
/// An agent's copy of the system file.
pub const SYSTEM_FILE: &str = "system-file.toml";

/// One system's part of that configuration.
#[derive(Debug, Clone)]
pub struct Template {
    /// The port on which a member serves clients by default.
    pub client_port: u16,
    /// The probe of the member at `{address}`. With TLS, `{s}` is an `s`.
    pub probe: Cow<'static, str>,
    /// Whether a member starts behind the gate.
    pub has_gate: bool,
    /// Whether the cluster fails over, which needs a fence and a short grace period.
    pub fails_over: bool,
    /// The flag without which the agents get no adapter.
    pub needs: Needs,
    /// The steps that depend on the system.
    pub system: Arc<dyn Configure>,
}

/// The flag without which the agents get no adapter.
#[derive(Debug, Clone, Copy)]
pub enum Needs {
    /// No flag is needed.
    Nothing,
    /// `--data-dir`, if `--command` is given.
    DataDir,
    /// This flag, and what is lacking without it.
    Flag(&'static str, &'static str),
}

/// The part of a [`Template`] that depends on the flags.
pub trait Configure: Debug + Send + Sync {
    /// Checks the flags, and adds what only this system knows of `members`. The addresses in `taken`
    /// are those of members and coordinators.
    fn complete(
        &self,
        flags: &Flags,
        members: &mut [SystemMember],
        taken: BTreeSet<HostPort>,
    ) -> Result<(), FlagError>;

    /// Adds this system's tables for the agent of `own`.
    fn write(&self, file: &mut Include, own: &SystemMember, all: &[SystemMember], flags: &Flags);
}

/// The guarded system's part of one agent's configuration.
#[derive(Debug, Clone, Default)]
pub struct Include {
    /// Name of the included file.
    pub file: String,
    /// Its contents.
    pub text: String,
    /// The member's probe.
    pub probe: String,
    /// Further lines for the table `[adapter.data]` of its backups.
    pub backup_settings: String,
    /// The `tls` and `auth` lines for `[probe]`.
    pub access: String,
    /// Tables for `agent.toml` itself, which the included file may not hold.
    pub agent_tables: String,
    /// The systemd unit of the member, unless the agent runs it.
    pub unit: Option<String>,
    /// The command that founds the cluster, if it differs from the configured one.
    pub first_start: Vec<String>,
    /// The text of [`SETUP_FILE`], if the member's data directory must be created before its start.
    pub setup: Option<String>,
    /// The host for which the member needs a certificate in [`MEMBER_TLS`], if it needs one.
    pub certified_host: Option<String>,
    /// Warnings for the operator about the generated configuration.
    pub warnings: Vec<String>,
}

impl Include {
    /// Returns the name of its file, unless that is a system file, which `agent.toml` does not include.
    #[must_use]
    pub fn included(&self) -> Option<&str> {
        (self.file != SYSTEM_FILE).then_some(&self.file)
    }
}

impl Template {
    /// Describes a system whose members start behind the gate, and do not fail over.
    pub fn new(
        client_port: u16,
        probe: impl Into<Cow<'static, str>>,
        system: impl Configure + 'static,
    ) -> Self {
        let (probe, system) = (probe.into(), Arc::new(system));
        Self {
            client_port,
            probe,
            has_gate: true,
            fails_over: false,
            needs: Needs::DataDir,
            system,
        }
    }

    /// Returns the probe of the member at `address`.
    #[must_use]
    pub fn probe(&self, address: &str, is_tls: bool) -> String {
        self.probe.replace("{s}", if is_tls { "s" } else { "" }).replace("{address}", address)
    }

    /// Explains why the flags are too few for an adapter, if they are.
    #[must_use]
    pub fn missing(&self, adapter: &str, flags: &Flags, has_command: bool) -> Option<String> {
        let (lacking, harm) = match self.needs {
            Needs::DataDir if has_command && !flags.has("--data-dir") => (
                "with --command and without --data-dir the agents get no [gate] and".to_owned(),
                "cannot recover a dead cluster",
            ),
            Needs::Flag(flag, harm) if !flags.has(flag) => {
                (format!("without {flag} the agents get"), harm)
            }
            Needs::Nothing | Needs::DataDir | Needs::Flag(..) => return None,
        };
        Some(format!("{lacking} no [adapter.{adapter}], and {harm}"))
    }

    /// Validates the flags, and returns each member's file. A member is given as its name,
    /// its client address and the words of `--command`. The addresses in `taken` are the coordinators'.
    pub fn configure(
        &self,
        adapter: &str,
        flags: &Flags,
        members: &[(&MemberId, &str, &[String])],
        mut taken: BTreeSet<HostPort>,
    ) -> Result<Vec<Include>, FlagError> {
        let is_service = |unit: &String| unit.ends_with(".service") && !unit.contains(['/', ' ']);
        if let Some(unit) = flags.get("--unit").filter(|unit| !is_service(unit)) {
            return Err(FlagError::new(format!(
                "--unit {unit}: expected the name of a service, such as {adapter}.service"
            )));
        }
        let mut all = Vec::new();
        for (name, address, command) in members {
            let refused = |why| FlagError::new(format!("--members {name}={address}: {why}"));
            let client = address.parse::<HostPort>().map_err(refused)?;
            reserve(&mut taken, &client, "--members", name)?;
            all.push(member::resolve(flags, name, client, command)?);
        }
        chain::check_full_nodes(flags, &all)?;
        self.system.complete(flags, &mut all, taken)?;
        if self.has_gate {
            check_directories(flags, &all)?;
        }
        fence::complete(flags, &mut all)?;
        Ok(all.iter().map(|own| self.include(adapter, own, &all, flags)).collect())
    }

    /// Builds the file that the agent of `own` includes.
    fn include(
        &self,
        adapter: &str,
        own: &SystemMember,
        all: &[SystemMember],
        flags: &Flags,
    ) -> Include {
        let mut file = Include {
            file: format!("{adapter}.toml"),
            text: "# The guarded member. agent.toml includes this file, and a table of the same name\n\
                   # there replaces the one here. Relative paths start in this folder.\n"
                .to_owned(),
            probe: self.probe(&own.client.to_string(), own.is_tls()),
            access: own.access.lines(),
            unit: match &own.start {
                Start::Unit(unit) => Some(unit.clone()),
                Start::Generated { .. } | Start::Command(_) => None,
            },
            warnings: own.warnings.clone(), ..Include::default()
        };
        self.system.write(&mut file, own, all, flags);
        // A system file takes the place of the included file, so the tables go into `agent.toml`.
        let tables =
            if file.included().is_some() { &mut file.text } else { &mut file.agent_tables };
        tables.extend(own.backups.as_ref().map(|store| store.table() + &file.backup_settings));
        if self.fails_over || own.device.is_some() {
            tables.push_str(&fence::table(own, all));
        }
        file
    }
}

fn check_directories(flags: &Flags, members: &[SystemMember]) -> Result<(), FlagError> {
    let mut used = BTreeSet::new();
    for member in members {
        let SystemMember { data_dir, forensic_dir, client, .. } = member;
        if Path::new(forensic_dir).starts_with(data_dir) {
            return Err(FlagError::new(format!(
                "--forensic-dir {forensic_dir} is inside the data directory {data_dir}"
            ))
            .help("choose a directory outside it, with room for a full copy"));
        }
        if flags.has("--data-dir") && !used.insert((&client.host, data_dir)) {
            return Err(FlagError::new(format!(
                "--data-dir {data_dir}: two members on {} would share it",
                client.host
            ))
            .help("put {member} into the path"));
        }
    }
    Ok(())
}

/// Adds `address` to `taken`, and refuses one that is there already.
pub fn reserve(
    taken: &mut BTreeSet<HostPort>,
    address: &HostPort,
    flag: &str,
    member: &MemberId,
) -> Result<(), FlagError> {
    if taken.insert(address.clone()) {
        return Ok(());
    }
    Err(FlagError::new(format!(
        "{flag}: {address} of {member} is also the address of a member or coordinator"
    ))
    .help("choose another port, or move the coordinators with --port"))
}
