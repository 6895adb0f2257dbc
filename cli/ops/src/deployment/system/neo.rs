//! The tables for an agent beside a neo-go validator.

use std::fmt::Write as _;
use std::time::Duration;

use super::{HostPort, Start, SystemMember, quoted};

/// The agent's default `action.verify_ms`.
const VERIFY_DEFAULT: Duration = Duration::from_secs(120);
/// The greatest `action.verify_ms`.
const VERIFY_MAX: Duration = Duration::from_secs(3_600);
/// The time that a restart may take before it waits for a block: `start_ms` and `stable_ms`.
const RESTART: Duration = Duration::from_secs(90);

/// The facts about a neo-go validator that other members do not have.
#[derive(Debug, Clone)]
pub struct Validator {
    /// Its configuration file.
    pub config: String,
    /// Its P2P address.
    pub p2p: HostPort,
    /// Its compressed public key in lower-case hexadecimal, if known.
    pub key: Option<String>,
    /// How long the adapter waits for a block after an action, if the block time is known.
    pub block_window: Option<Duration>,
}

pub(super) fn probe(member: &SystemMember) -> String {
    let tls = if member.is_tls() { "s" } else { "" };
    format!("jsonrpc{tls}://{}/#getblockcount", member.client)
}

/// Returns the validators in dBFT's order, which is that of their keys' X coordinates, if all keys are
/// known, and otherwise in the order given.
fn ordered(all: &[SystemMember]) -> Vec<(&SystemMember, &Validator)> {
    let mut all: Vec<_> = all.iter().filter_map(|one| Some((one, one.neo.as_ref()?))).collect();
    if all.iter().all(|(_, validator)| validator.key.is_some()) {
        all.sort_by_key(|&(_, validator)| validator.key.as_deref().and_then(|key| key.get(2..)));
    }
    all
}

pub(super) fn tables(own: &SystemMember, all: &[SystemMember]) -> String {
    let Some(Validator { config, .. }) = &own.neo else { return String::new() };
    let command = match &own.start {
        Start::Command(command) => command.clone(),
        Start::Generated { .. } | Start::Unit(_) => {
            ["neo-go", "node", "--config-file", config.as_str()].map(str::to_owned).to_vec()
        }
    };
    let command: Vec<String> = command.iter().map(|word| quoted(word)).collect();
    let mut file = format!(
        "\n# The start command; it runs without a shell. Relative paths in neo-go's configuration\n\
         # start in `directory`. Unless that sets LogPath, commits are read from `log_file`.\n\
         [member_process]\ncommand = [{}]\ndirectory = {}\npid_file = \"data/member.pid\"\n\
         log_file = \"data/member.log\"\nstart_ms = 60000\n\n\
         [adapter.neo]\nprogram = \"neo-go\"\nconfig_file = {}\n\
         # In the chain's order of validators, so that the primary is tried first.\nnodes = [\n",
        command.join(", "),
        quoted(&own.data_dir),
        quoted(config),
    );
    let mut peers = String::new();
    for (member, validator) in ordered(all) {
        let (name, rpc) = (quoted(member.name.as_str()), quoted(&member.client_url()));
        let p2p = quoted(&validator.p2p.to_string());
        // Writing to a String cannot fail.
        let _ = writeln!(file, "    {{ member = {name}, rpc = {rpc}, p2p = {p2p} }},");
        let _ = writeln!(peers, "{name} = {p2p}");
    }
    let _ = write!(
        file,
        "]\n{}\n# Bans block these P2P addresses. They need `nft` and CAP_NET_ADMIN.\n\
         [adapter.nftables.members]\n{peers}",
        own.access.lines()
    );
    file
}

/// Builds the tables that belong in `agent.toml` itself.
pub(super) fn agent_tables(own: &SystemMember, all: &[SystemMember]) -> String {
    let mut file = String::new();
    let window = own.neo.as_ref().and_then(|validator| validator.block_window);
    let verify = window.map(|window| window.saturating_add(RESTART).min(VERIFY_MAX));
    if let Some(verify) = verify.filter(|verify| *verify > VERIFY_DEFAULT) {
        let _ = write!(
            file,
            "\n# Long enough to wait for a block of this chain after an action.\n\
             [action]\nverify_ms = {}\n",
            verify.as_millis()
        );
    }
    let line = |(member, validator): (&SystemMember, &Validator)| {
        let (name, key) = (quoted(member.name.as_str()), quoted(validator.key.as_ref()?));
        Some(format!("    {{ member = {name}, key = {key} }},\n"))
    };
    if let Some(validators) = ordered(all).into_iter().map(line).collect::<Option<String>>() {
        let _ = write!(
            file,
            "\n# Verifies evidence that a validator signed conflicting consensus messages.\n\
             [evidence]\nformat = \"neo\"\nrpc = {}\nvalidators = [\n{validators}]\n{}",
            quoted(&own.client_url()),
            own.access.lines(),
        );
    }
    file
}
