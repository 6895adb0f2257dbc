//! The configuration that `init` writes for an agent beside a CometBFT node.
//!
//! Settings that no flag gives are read from the nodes' home folders, where those exist on this host.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use quorate_member::profile::{
    Configure, FlagError, Flags, HostPort, Include, Needs, START, Start, SystemMember, Template,
    Validator, array, chain, process_keys, quoted,
};
use quorate_platform::file;
use serde::Deserialize;

use super::evidence;
use super::profile::NAME;
use super::settings::Settings;

pub(super) const HOME: &str = "--cometbft-home";
pub(super) const PLAYBOOKS: &[(&str, &str)] = shipped!("s35-node-crash.toml");
const RPC_PORT: u16 = 26657;

pub(super) fn template() -> Template {
    // `/health` reads nothing, so it answers even if the node's stores hang.
    let template = Template::new(RPC_PORT, "http{s}://{address}/status", Init);
    let needs = Needs::Flag(HOME, "can neither read the chain nor ban a validator");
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
        let unused = ["--data-dir", "--forensic-dir", "--gate-program", "--fence-agent"];
        if let Some(flag) = unused.into_iter().find(|flag| flags.has(flag)) {
            return Err(FlagError::new(format!("{flag} does not apply to --adapter {NAME}"))
                .help(format!("leave it out; the node's files are in {HOME}")));
        }
        let p2p = chain::by_member("--p2p", flags, members, str::parse::<HostPort>)?;
        let keys = chain::by_member("--validator-keys", flags, members, parse_key)?;
        let mut homes = BTreeSet::new();
        for ((member, p2p), key) in members.iter_mut().zip(p2p).zip(keys) {
            let home = flags.path(HOME, &member.name)?.unwrap_or_default();
            if !homes.insert((member.client.host.clone(), home.clone())) {
                let why =
                    format!("{HOME} {home}: two members on {} would share it", member.client.host);
                return Err(FlagError::new(why).help("put {member} into the path"));
            }
            describe(flags, member, home, (p2p, key))?;
        }
        chain::check_distinct(members, taken)
    }

    fn write(&self, file: &mut Include, own: &SystemMember, all: &[SystemMember], _: &Flags) {
        let Some(Validator { config: home, .. }) = own.validator.as_ref() else { return };
        let key = |_: &SystemMember, node: &Validator| {
            node.key.as_ref().map(|key| format!(", key = {}", quoted(key)))
        };
        file.text += &start_table(own, home);
        file.text += &format!("\n[adapter.{NAME}]\nhome = {}\n", quoted(home));
        file.text += &(chain::node_keys(own, all, key) + &chain::ban_table(all));
        file.agent_tables = chain::action_table(own) + &chain::evidence_table(NAME, own, all);
    }
}

fn start_table(own: &SystemMember, home: &str) -> String {
    let command = match &own.start {
        Start::Unit(unit) => {
            return format!("\n[adapter.systemd]\nunit = {}\nstart_ms = 60000\n", quoted(unit));
        }
        Start::Command(command) => command.clone(),
        Start::Generated { .. } => [NAME, "start", "--home", home].map(str::to_owned).to_vec(),
    };
    format!(
        "\n# The start command; it runs without a shell.\n[member_process]\ncommand = {}\n{}",
        array(command),
        process_keys(home, START),
    )
}

/// Adds the facts about its node to `member`, and warns of those that are missing.
fn describe(
    flags: &Flags,
    member: &mut SystemMember,
    home: String,
    (p2p, key): (Option<HostPort>, Option<String>),
) -> Result<(), FlagError> {
    let (template, folder) = (flags.get(HOME).unwrap_or_default(), Path::new(&home));
    // One path for all members is this host's own folder, and says nothing of the others' identities.
    let is_own = template.contains("{member}");
    let settings =
        Settings::read(folder).map_err(|why| FlagError::new(format!("{HOME}: {why}")))?;
    if settings.is_none() && p2p.is_none() {
        member.warnings.push(format!(
            "{template} has no config/config.toml on this host, so each P2P port is taken to be \
             the one below the RPC port; add --p2p if it is not"
        ));
    }
    let is_here = settings.is_some();
    let settings = settings.unwrap_or_default();
    if is_here && p2p.is_none() && p2p_listener(&settings, is_own).is_none() {
        member.warnings.push(format!(
            "{} has no address in p2p.laddr, so the P2P port is taken to be the one below the RPC \
             port; add --p2p if it is not",
            Settings::path(folder).display()
        ));
    }
    let is_validator = !flags.is_full_node(&member.name);
    let key =
        key.or_else(|| match (is_own && is_validator).then(|| own_key(folder, &settings))? {
            Ok(key) => Some(key),
            Err(why) => {
                member
                    .warnings
                    .extend(is_here.then(|| format!("{} has no key: {why}", member.name)));
                None
            }
        });
    if is_validator && key.is_none() {
        member.warnings.push(
            "the validators' keys are not all known, and a member without one has no known voting \
             power and is not banned on evidence; add --validator-keys, or --full-nodes"
                .to_owned(),
        );
    }
    let warnings = check(&settings, member, is_validator);
    member.warnings.extend(warnings.into_iter().map(|why| format!("{template}: {why}")));
    let p2p = p2p.unwrap_or_else(|| p2p_address(&settings, &member.client, is_own));
    let block_window = Some(settings.timeouts.commit * 3 + settings.timeouts.rounds(3));
    member.validator = Some(Validator { config: home, p2p, key, block_window });
    Ok(())
}

/// Returns warnings about settings with which the node cannot be guarded.
fn check(settings: &Settings, member: &SystemMember, is_validator: bool) -> Vec<&'static str> {
    let mut warnings = Vec::new();
    let is_loopback = |at: &HostPort| {
        at.host == "localhost" || at.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    };
    let is_local = listener(settings, "rpc.laddr").as_ref().is_some_and(is_loopback);
    if is_local && !is_loopback(&member.client) && !member.is_tls() {
        warnings.push(
            "rpc.laddr is on loopback, where the agents do not ask; set it to the address in \
             --members, which only the node's own host needs to reach",
        );
    }
    let looks_back = settings.get("consensus.double_sign_check_height");
    if is_validator && looks_back.and_then(toml::Value::as_integer).is_some_and(|it| it > 0) {
        warnings.push(
            "with double_sign_check_height, a validator refuses to start until that many blocks \
             have passed without it, so a prompt restart fails; set it to 0, or expect that",
        );
    }
    warnings
}

fn parse_key(text: &str) -> Result<String, String> {
    evidence::key(text).map(|_| text.to_owned()).map_err(|form| format!("expected {form}"))
}

/// Returns the public key in the node's key file, unless the node uses a remote signer.
fn own_key(home: &Path, settings: &Settings) -> Result<String, String> {
    /// It has no field for the secret key.
    #[derive(Deserialize)]
    struct KeyFile {
        pub_key: PublicKey,
    }
    #[derive(Deserialize)]
    struct PublicKey {
        value: String,
    }
    if settings.text("priv_validator_laddr").is_some() {
        return Err("it uses a remote signer".to_owned());
    }
    let path = settings.key_file(home);
    let failed = |why: String| format!("{}: {why}", path.display());
    let bytes = file::read(&path, file::TEXT_BYTES_MAX).map_err(|why| failed(why.to_string()))?;
    let bytes = zeroize::Zeroizing::new(bytes);
    // The parser's message could quote the secret key.
    let parsed = serde_json::from_slice::<KeyFile>(&bytes)
        .map_err(|_| failed("it is not JSON with a pub_key.value".to_owned()))?;
    parse_key(&parsed.pub_key.value).map_err(failed)
}

fn listener(settings: &Settings, name: &str) -> Option<HostPort> {
    let text = settings.text(name)?;
    text.strip_prefix("tcp://").unwrap_or(text).parse().ok()
}

fn p2p_listener(settings: &Settings, is_own: bool) -> Option<HostPort> {
    let external = listener(settings, "p2p.external_address").filter(|_| is_own);
    external.or_else(|| listener(settings, "p2p.laddr"))
}

/// Returns the address at which peers reach a node. Its host is that of `rpc`, unless the settings are
/// the member's own and name one.
fn p2p_address(settings: &Settings, rpc: &HostPort, is_own: bool) -> HostPort {
    match p2p_listener(settings, is_own) {
        Some(named) if is_own && !matches!(named.host.as_str(), "0.0.0.0" | "::") => named,
        Some(HostPort { port, .. }) => HostPort { port, ..rpc.clone() },
        None => HostPort { port: rpc.port.saturating_sub(1), ..rpc.clone() },
    }
}
