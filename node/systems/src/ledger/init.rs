//! The configuration that `init` writes for an agent beside an InferaDB Ledger node.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use quorate_member::profile::{
    Configure, FlagError, Flags, HostPort, Include, Start, SystemMember, Template, quoted,
};

pub(crate) const PORT: u16 = 50051;
pub(crate) const PLAYBOOKS: &[(&str, &str)] =
    shipped!("s14-quorum-lost.toml", "s19-vault-diverged.toml");

pub(super) fn template() -> Template {
    Template::new(PORT, "inferadb{s}://{address}", Init)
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
        if flags.has("--member-ca") && members.iter().all(SystemMember::has_generated_command) {
            return Err(FlagError::new("the generated Ledger command does not serve TLS")
                .help("add --command and --data-dir with the node's own start command"));
        }
        let mut numbers = flags.list("--scratch-vault").iter().filter_map(|it| it.parse().ok());
        let vault = numbers.next().zip(numbers.next());
        for member in members {
            member.scratch_vault = vault;
            if vault.is_none() {
                let why = "without --scratch-vault the agents cannot recover a dead cluster";
                member.warnings.push(why.to_owned());
            }
        }
        Ok(())
    }

    fn write(&self, file: &mut Include, own: &SystemMember, all: &[SystemMember], _: &Flags) {
        file.text.push_str(&tables(own, all));
        if own.has_generated_command() && all.first().is_some_and(|first| first.name == own.name) {
            file.first_start = command(own, "--single");
        }
    }
}

/// Builds the start command; `mode` is `--single` to found a cluster, or `--join`.
fn command(own: &SystemMember, mode: &str) -> Vec<String> {
    let listen = own.client.to_string();
    let words = ["inferadb-ledger", "--listen", &listen, "--data", &own.data_dir, mode];
    words.map(str::to_owned).to_vec()
}

fn tables(own: &SystemMember, all: &[SystemMember]) -> String {
    let mut file = match &own.start {
        Start::Command(command) => own.process_table(None, command),
        Start::Generated { .. } | Start::Unit(_) => {
            own.process_table(None, &command(own, "--join"))
        }
    };
    file.push_str("# A graceful stop takes up to 21 s.\nstop_grace_ms = 30000\n");
    file.push_str(&own.gate_table());
    file.push_str("identity_files = [\"node_id\"]\n");
    file.push_str("\n[adapter.inferadb-ledger]\nnodes = [\n");
    for node in all {
        let (member, url) = (quoted(node.name.as_str()), quoted(&node.client_url()));
        // Writing to a String cannot fail.
        let _ = writeln!(file, "    {{ member = {member}, url = {url} }},");
    }
    let _ = write!(file, "]\n{}", own.access.lines());
    if let Some((organization, vault)) = own.scratch_vault {
        let _ = write!(
            file,
            "\n[adapter.inferadb-ledger.declare]\n{}\
             scratch = {{ organization = {organization}, vault = {vault} }}\n\
             recovers_vaults = true\n",
            own.directory_keys(),
        );
    }
    file.push_str("\n# Empties a diverged replica, and keeps its files.\n");
    file.push_str("[adapter.data]\nkinds = [\"wipe-member\"]\n");
    file
}
