//! The tables for an agent beside an InferaDB Ledger node.

use std::fmt::Write as _;

use super::{Start, SystemMember, quoted};

pub(super) fn probe(member: &SystemMember) -> String {
    format!("{}://{}", if member.is_tls() { "inferadbs" } else { "inferadb" }, member.client)
}

/// Builds the start command; `mode` is `--single` to found a cluster, or `--join`.
pub(super) fn command(own: &SystemMember, mode: &str) -> Vec<String> {
    let listen = own.client.to_string();
    let words = ["inferadb-ledger", "--listen", &listen, "--data", &own.data_dir, mode];
    words.map(str::to_owned).to_vec()
}

pub(super) fn tables(own: &SystemMember, all: &[SystemMember]) -> String {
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
            "\n[adapter.inferadb-ledger.declare]\ndata_dir = {}\nforensic_dir = {}\n\
             scratch = {{ organization = {organization}, vault = {vault} }}\n\
             recovers_vaults = true\n",
            quoted(&own.data_dir),
            quoted(&own.forensic_dir),
        );
    }
    file.push_str("\n# Empties a diverged replica, and keeps its files.\n");
    file.push_str("[adapter.data]\nkinds = [\"wipe-member\"]\n");
    file
}
