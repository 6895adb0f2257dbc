//! The configuration that `init` writes for an agent beside a Neo node.

use std::collections::BTreeSet;

use quorate_member::profile::{
    Configure, FlagError, Flags, HostPort, Include, Needs, START, Start, SystemMember, Template,
    Validator, array, chain, process_keys, quoted,
};

use super::validators;

pub(crate) const PORT: u16 = 10332;
pub(crate) const PLAYBOOKS: &[(&str, &str)] = shipped!("s35-node-crash.toml", "view-change.toml");

pub(super) fn template() -> Template {
    let template = Template::new(PORT, "jsonrpc{s}://{address}/#getblockcount", Init);
    let needs = Needs::Flag("--neo-config", "can neither force a view change nor ban a validator");
    Template { has_gate: false, needs, ..template }
}

#[derive(Debug)]
struct Init;

impl Configure for Init {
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
    let role = |member: &SystemMember, _: &Validator| {
        flags.is_full_node(&member.name).then(|| ", validator = false".to_owned())
    };
    format!(
        "\n# The start command; it runs without a shell. Relative paths in {program}'s configuration\n\
         # start in `directory`.{note}\n\
         [member_process]\ncommand = {command}\n{}\n\
         [adapter.neo]\nprogram = \"{program}\"\nconfig_file = {}\n\
         # A view change kills the node. Write \"manager\" if a service manager then starts it.\n\
         restart_by = \"agent\"\n\
         # In the chain's order of validators, which matters unless [evidence] lists their keys.\n\
         {}",
        process_keys(&own.data_dir, START),
        quoted(config),
        chain::node_keys(own, all, role),
    )
}
