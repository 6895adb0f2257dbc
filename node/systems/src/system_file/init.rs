//! The configuration that `init` derives from a system file.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use quorate_attest::id::ClusterId;
use quorate_member::profile::{
    Configure, FlagError, Flags, HostPort, Identity, Include, Needs, SYSTEM_FILE, Start,
    SystemMember, Template, array, by_name, quoted, unit_table,
};

use super::NAME;
use super::placeholder::Values;
use super::settings::{Probe, SystemFile};

/// The longest start that fits into an agent's default time to verify, with the stability window.
const START_DEFAULT_MAX: Duration = Duration::from_secs(90);

#[derive(Debug)]
struct Init {
    file: SystemFile,
    cluster: String,
}

impl SystemFile {
    /// Returns the part of `init` that configures the agents of `cluster` from this file.
    pub fn template(&self, cluster: &ClusterId) -> Template {
        let init = Init { file: self.clone(), cluster: cluster.to_string() };
        let template = Template::new(self.port.unwrap_or(0), format!("{NAME}://{{address}}"), init);
        Template { needs: Needs::Nothing, ..template }
    }

    /// Returns whether the cluster is founded by `quorate system start`.
    pub const fn needs_first_start(&self) -> bool {
        self.first.is_some()
    }

    /// Returns a warning about a probe that cannot tell a hung member from a working one.
    pub(super) fn probe_warning(&self) -> Option<String> {
        let why = match &self.probe {
            Probe::Command(script) if !script.reaches_a_host() => {
                "uses neither {host} nor {address}, so for the other members an agent only opens a \
                 connection"
            }
            Probe::Url(url) if url.fill(&Values::default()).starts_with("tcp:") => {
                "only opens a connection"
            }
            Probe::Command(_) | Probe::Url(_) => return None,
        };
        Some(format!("the system file's probe {why}, which a hung member still accepts"))
    }
}

impl Init {
    fn values(&self, own: &SystemMember, all: &[SystemMember]) -> Values {
        let all = all.iter().map(|member| (member.name.to_string(), member.client.clone()));
        Values::new(&self.cluster, own.name.as_str())
            .at(&own.client)
            .with_data(&own.data_dir)
            .among(all)
    }

    /// Formats the table that says what runs the member.
    fn manager(&self, own: &SystemMember, values: &Values) -> String {
        let (file, start_ms) = (&self.file, self.file.start_timeout.as_millis());
        let command = match &own.start {
            Start::Command(command) => command.clone(),
            Start::Unit(unit) => return format!("{}start_ms = {start_ms}\n", unit_table(unit)),
            Start::Generated { .. } if !file.service.is_empty() => {
                let mut table = format!("\n[adapter.service]\nstart_ms = {start_ms}\n");
                for (key, script) in &file.service {
                    // Writing to a String cannot fail.
                    let _ = writeln!(table, "{key} = {}", array(script.command(values)));
                }
                return table;
            }
            Start::Generated { .. } => {
                let by_gate =
                    [&own.gate_program, "gate", "--config=agent.toml", "--system-command", "--"];
                let fixed = file.command.as_ref().and_then(|command| command.fixed_words(values));
                fixed.unwrap_or_else(|| by_gate.map(str::to_owned).to_vec())
            }
        };
        own.process_table_within(None, &command, file.start_timeout)
    }
}

impl Configure for Init {
    fn complete(
        &self,
        flags: &Flags,
        members: &mut [SystemMember],
        _taken: BTreeSet<HostPort>,
    ) -> Result<(), FlagError> {
        let (file, name) = (&self.file, &self.file.name);
        if flags.has("--backup-store") && file.snapshot.is_none() {
            return Err(FlagError::new(format!("--backup-store: {name} has no snapshot command"))
                .help(
                    "add one: the files of a running member are no consistent copy of its data",
                ));
        }
        let mut warnings = file.warnings.clone();
        warnings.extend(file.probe_warning());
        // A table that nobody uses may misspell the name of a member that has none.
        let names = BTreeSet::from_iter(members.iter().map(|member| member.name.as_str()));
        let tables = BTreeSet::from_iter(file.values.members());
        let unmatched = tables.difference(&names).zip(names.difference(&tables));
        warnings.extend(unmatched.map(|(table, member)| {
            format!("{name}: [values.{table}] names no member, and {member} gets the defaults")
        }));
        let mut used = BTreeSet::new();
        for member in members {
            let values = Values::new(&self.cluster, member.name.as_str());
            let complete = file.values.check(member.name.as_str());
            complete.map_err(|why| FlagError::new(format!("{name}: {why}")))?;
            if let Some(tls) = file.probe_tls.as_ref().filter(|_| !member.is_tls()) {
                member.access.ca = Some(tls.ca.fill(&values));
                member.access.server_name = tls.server_name.as_ref().map(|it| it.fill(&values));
                member.access.client = tls.client.as_ref().map(|(certificate, key)| Identity {
                    certificate: certificate.fill(&values),
                    key: key.fill(&values),
                });
            }
            if !flags.has("--data-dir") {
                member.data_dir = file.data(&values);
                let place = (member.client.host.clone(), member.data_dir.clone());
                if member.data_dir.starts_with('/') && !used.insert(place) {
                    let (host, data) = (&member.client.host, &member.data_dir);
                    return Err(FlagError::new(format!(
                        "{name}: two members on {host} would share {data}"
                    ))
                    .help("put {member} into its data setting, or into --data-dir"));
                }
            }
            if let Some(unit) = file.unit.as_ref().filter(|_| member.has_generated_command()) {
                member.start = Start::Unit(unit.fill(&values));
            }
            if member.has_generated_command() && file.command.is_none() && file.service.is_empty() {
                return Err(FlagError::new(format!("{name} does not say what runs a member"))
                    .help("add command, unit or [service] to it, or give --command or --unit"));
            }
            member.warnings.extend_from_slice(&warnings);
        }
        Ok(())
    }

    fn write(&self, include: &mut Include, own: &SystemMember, all: &[SystemMember], _: &Flags) {
        let values = self.values(own, all);
        let mut tables = self.manager(own, &values) + &own.gate_table();
        if self.file.start_timeout > START_DEFAULT_MAX {
            let verify = self.file.start_timeout + Duration::from_secs(60);
            let _ = write!(tables, "\n[action]\nverify_ms = {}\n", verify.as_millis());
        }
        let _ = write!(
            tables,
            "\n[adapter.{NAME}]\nfile = {}\nforensic_dir = {}\n\n[adapter.{NAME}.members]\n",
            quoted(SYSTEM_FILE),
            quoted(&own.forensic_dir)
        );
        include.agent_tables = tables + &by_name(all.iter().map(|one| (one, &one.client)));
        (include.file, include.text) = (SYSTEM_FILE.to_owned(), self.file.text.clone());
        let snapshot = self.file.snapshot.iter().map(|it| it.command(&values));
        let snapshot: String = snapshot.map(|it| format!("snapshot = {}\n", array(&it))).collect();
        include.backup_settings = format!("{snapshot}exclude = {}\n", array(&self.file.not_copied));
        if let Probe::Url(url) = &self.file.probe {
            let url = url.fill(&Values::new(&self.cluster, "{member}").at(&own.client));
            let url = url.replace("{member}", own.name.as_str());
            let tls = url.strip_prefix("http://").filter(|_| own.is_tls());
            include.probe = tls.map(|rest| format!("https://{rest}")).unwrap_or(url);
        }
    }
}
