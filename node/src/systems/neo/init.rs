//! The configuration that `init` writes for an agent beside a Neo node.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::validators;
use crate::profile::{
    FlagError, Flags, HostPort, Include, Start, SystemMember, Template, Validator, array, chain,
    quoted, shipped,
};

pub(crate) const PORT: u16 = 10332;
pub(crate) const PLAYBOOKS: &[(&str, &str)] = shipped!("s35-node-crash.toml", "view-change.toml");

#[derive(Debug)]
pub(crate) struct Init;

impl Template for Init {
    fn client_port(&self) -> u16 {
        PORT
    }

    fn probe(&self, address: &str, is_tls: bool) -> String {
        format!("jsonrpc{}://{address}/#getblockcount", if is_tls { "s" } else { "" })
    }

    fn has_gate(&self) -> bool {
        false
    }

    fn missing(&self, _: &str, flags: &Flags, _: bool) -> Option<String> {
        let why = "without --neo-config the agents get no [adapter.neo], and can neither force a \
                   view change nor ban a validator";
        (!flags.has("--neo-config")).then(|| why.to_owned())
    }

    fn complete(
        &self,
        flags: &Flags,
        members: &mut [SystemMember],
        taken: BTreeSet<HostPort>,
    ) -> Result<(), FlagError> {
        if flags.has("--fence-agent") {
            let why = "--fence-agent needs a gate, and --adapter neo writes none";
            let help = "add the gate and [adapter.fence] as in docs/how-to/fail-over.md";
            return Err(FlagError::new(why).help(help));
        }
        if flags.has("--forensic-dir") || flags.has("--gate-program") {
            let why = "--forensic-dir and --gate-program do not apply to --adapter neo";
            return Err(FlagError::new(why));
        }
        validators::complete(flags, members)?;
        chain::check_distinct(members, taken)
    }

    fn write(&self, file: &mut Include, own: &SystemMember, all: &[SystemMember], flags: &Flags) {
        let Some(Validator { config, .. }) = own.validator.as_ref() else { return };
        let mut all = all.to_vec();
        let key = |member: &SystemMember| member.validator.as_ref()?.key.clone();
        let has_keys = all.iter().all(|it| flags.is_full_node(&it.name) || key(it).is_some());
        if has_keys {
            // dBFT orders validators by their keys' X coordinates.
            all.sort_by_key(|member| key(member).and_then(|key| Some(key.get(2..)?.to_owned())));
        }
        file.text.push_str(&tables(own, config, &all, flags));
        file.text.push_str(&chain::ban_table(&all));
        file.agent_tables = chain::action_table(own);
        if has_keys {
            file.agent_tables.push_str(&chain::evidence_table("neo", own, &all));
        }
    }
}

/// Formats `[member_process]` and `[adapter.neo]`.
fn tables(own: &SystemMember, config: &str, all: &[SystemMember], flags: &Flags) -> String {
    let (program, generated, note): (&str, &[&str], &str) = if validators::is_neo_rs(config) {
        ("neo-rs", &["neo-node", "--config"], "")
    } else {
        let note = " Unless that sets LogPath, commits are read from `log_file`.";
        ("neo-go", &["neo-go", "node", "--config-file"], note)
    };
    let command = match &own.start {
        Start::Command(command) => array(command),
        Start::Generated { .. } | Start::Unit(_) => {
            array(generated.iter().copied().chain([config]))
        }
    };
    let mut file = format!(
        "\n# The start command; it runs without a shell. Relative paths in {program}'s configuration\n\
         # start in `directory`.{note}\n\
         [member_process]\ncommand = {command}\ndirectory = {}\npid_file = \"data/member.pid\"\n\
         log_file = \"data/member.log\"\nstart_ms = 60000\n\n\
         [adapter.neo]\nprogram = \"{program}\"\nconfig_file = {}\n\
         # A view change kills the node. Write \"manager\" if a service manager then starts it.\n\
         restart_by = \"agent\"\n\
         # In the chain's order of validators, which matters unless [evidence] lists their keys.\n\
         nodes = [\n",
        quoted(&own.data_dir),
        quoted(config),
    );
    for (member, node) in chain::nodes(all) {
        let (name, rpc) = (quoted(member.name.as_str()), quoted(&member.client_url()));
        let p2p = quoted(&node.p2p.to_string());
        let role = if flags.is_full_node(&member.name) { ", validator = false" } else { "" };
        // Writing to a String cannot fail.
        let _ = writeln!(file, "    {{ member = {name}, rpc = {rpc}, p2p = {p2p}{role} }},");
    }
    file + "]\n" + &own.access.lines()
}
