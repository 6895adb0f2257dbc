//! `nftables`: bans a peer in the host's firewall, for nodes that have no ban call.
//!
//! The adapter owns one table. Its rules are stateless, so they also cut established connections, and
//! they match only the P2P ports, so that Quorate's own traffic to the peer's host continues. They sit
//! before destination NAT and before source NAT, which covers a member in a container.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::Arc;

use quorate_member::host::program::{Program, Stdout};
use quorate_member::primitive::addresses::{AddressRules, MembersConfig};
use quorate_member::primitive::ban::{BanList, Change, Enforcement, Listing, Naming, Wanted};
use quorate_member::primitive::step::StepError;
use quorate_member::primitive::system::System;
use quorate_member::table::Table;
use serde::Deserialize;
use serde_json::Value;

use crate::action::Built;
use crate::remediations::site::AgentSite;
use crate::remediations::system::configured;

/// The chains, named after their hooks, each with the peer's address in a packet.
const CHAINS: [(&str, &str); 2] = [("prerouting", "saddr"), ("postrouting", "daddr")];
/// The sets of banned addresses, each with its type and protocol.
const SETS: [(&str, &str, &str); 2] =
    [("banned4", "ipv4_addr", "ip"), ("banned6", "ipv6_addr", "ip6")];
/// The peer connects to a P2P port here, or the member connects to one there.
const PORTS: [&str; 2] = ["sport", "dport"];
/// The longest comment that nft stores.
const COMMENT_BYTES_MAX: usize = 128;
/// The longest timeout. The agent applies a longer ban again when this has passed.
const TIMEOUT_SECONDS_MAX: u64 = 365 * 24 * 60 * 60;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NftablesConfig {
    /// The P2P addresses of every member.
    #[serde(default)]
    members: MembersConfig,
    /// P2P ports besides those in `members`.
    #[serde(default)]
    ports: BTreeSet<u16>,
    /// The program `nft`, with anything that must precede it.
    command: Option<Vec<String>>,
    /// The name of the table, in the family `inet`.
    table: Option<String>,
}

/// Builds the adapter. It does not run `nft`, so an agent starts without it.
pub(crate) fn build(site: &AgentSite<'_>, table: Table) -> Built {
    let NftablesConfig { members, mut ports, command, table: name } = table.clone().read()?;
    let mut rules = AddressRules::new(site.member, members)
        .map_err(|(value, why)| table.refuse("members", value, why))?;
    ports.extend(rules.members.values().flatten().filter_map(|endpoint| endpoint.port));
    if ports.is_empty() || ports.contains(&0) {
        let why = "list the P2P ports (1 to 65535) here, or in `members` as HOST:PORT";
        return Err(table.refuse("ports", format!("{:?}", Vec::from_iter(ports)), why));
    }
    let command = command.unwrap_or_else(|| vec!["nft".to_owned()]);
    if command.is_empty() {
        return Err(table.refuse("command", "[]", "name the program, or remove the key"));
    }
    let (program, stdout) =
        (Program::new(command).env("LC_ALL", "C"), Stdout::Answer { limit: usize::MAX });
    let program = Program { stdout, shares_group: true, ..program };
    table.note_program("command", &program);
    let name = name.unwrap_or_else(|| "quorate".to_owned());
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_plain || !name.starts_with("quorate") || name.len() > 64 {
        let why = "use at most 64 letters, digits and underscores, beginning with `quorate`";
        return Err(table.refuse("table", name, why));
    }
    let owner = format!("{}/{}", site.cluster, site.member);
    (rules.ports, rules.target_bytes_max) = (Some(ports.clone()), COMMENT_BYTES_MAX);
    let list = Arc::new(Nftables { program, name, owner, ports });
    let bans = Enforcement { is_remote: false, ..Enforcement::new(list, Naming::Addresses(rules)) };
    let system = System {
        name: "nftables",
        gaps: &["it blocks addresses, not keys: the peer can move, and others can relay for it"],
        bans: Some(bans),
        ..System::default()
    };
    configured(site, &table, system)
}

#[derive(Debug)]
struct Nftables {
    program: Program,
    name: String,
    /// The comment of each rule. It keeps two agents on one host from sharing a table.
    owner: String,
    ports: BTreeSet<u16>,
}

impl Nftables {
    /// Runs `nft`. A script in one argument is one transaction.
    async fn run(&self, arguments: &[&str]) -> Result<Vec<u8>, String> {
        let name = self.program.name();
        let output = self.program.args(arguments).output(None).await;
        let output = output.map_err(|why| format!("{why}; install nftables, or set `command`"))?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        // The lines after the first repeat the script.
        let summary = output.quote(|text| text.lines().next());
        let advice = "check that the agent has CAP_NET_ADMIN and may use AF_NETLINK";
        Err(format!("{name} ended with {summary}; {advice}"))
    }

    async fn list(&self, what: &str) -> Result<Vec<Value>, String> {
        #[derive(Deserialize)]
        struct Objects {
            nftables: Vec<Value>,
        }
        let output = self.run(&["--json", &format!("list {what}")]).await?;
        let listing: Objects = serde_json::from_slice(&output).map_err(|error| {
            format!("cannot read the output of {}: {error}; check `command`", self.program.name())
        })?;
        Ok(listing.nftables)
    }

    /// Returns the commands that create or repair the table. They keep the banned addresses.
    fn install(&self) -> String {
        let table = format!("inet {}", self.name);
        let ports: Vec<String> = self.ports.iter().map(ToString::to_string).collect();
        let mut lines = vec![
            format!("add table {table}"),
            format!("add set {table} ports {{ type inet_service; }}"),
            format!("flush set {table} ports"),
            format!("add element {table} ports {{ {} }}", ports.join(", ")),
        ];
        for (set, kind, _) in SETS {
            lines.push(format!("add set {table} {set} {{ type {kind}; flags timeout; }}"));
        }
        for (chain, address) in CHAINS {
            let hook = format!("type filter hook {chain} priority -300;");
            lines.push(format!("add chain {table} {chain} {{ {hook} }}"));
            lines.push(format!("flush chain {table} {chain}"));
            for (set, _, protocol) in SETS {
                lines.extend(PORTS.map(|port| {
                    format!(
                        "add rule {table} {chain} {protocol} {address} @{set} \
                         meta l4proto {{ tcp, udp }} th {port} @ports drop comment \"{}\"",
                        self.owner
                    )
                }));
            }
        }
        lines.join("\n")
    }

    /// Returns whether the listed table drops packets as configured.
    fn is_intact(&self, listing: &[Value]) -> Result<bool, String> {
        let rules = listing.iter().filter_map(|object| object["rule"]["comment"].as_str());
        if let Some(other) = rules.clone().find(|owner| *owner != self.owner) {
            return Err(format!(
                "the table inet {0} belongs to the agent of {other}; set another `table`, or run \
                 `nft delete table inet {0}` if that agent is gone",
                self.name
            ));
        }
        let ports: BTreeSet<u16> = elements(listing, "ports")
            .filter_map(|port| u16::try_from(port.as_u64()?).ok())
            .collect();
        // The only flag that an operator can set on this table is `dormant`.
        let is_dormant = listing.iter().any(|object| !object["table"]["flags"].is_null());
        let all = CHAINS.len() * SETS.len() * PORTS.len();
        Ok(rules.count() == all && ports == self.ports && !is_dormant)
    }
}

fn elements<'a>(listing: &'a [Value], name: &'a str) -> impl Iterator<Item = &'a Value> {
    let sets = listing.iter().map(|object| &object["set"]).filter(move |set| set["name"] == name);
    sets.filter_map(|set| set["elem"].as_array()).flatten()
}

#[quorate_macros::async_impl]
impl BanList for Nftables {
    async fn read(&self) -> Result<Listing, String> {
        let mut found = Listing::default();
        let tables = self.list("tables inet").await?;
        if !tables.iter().any(|object| object["table"]["name"] == self.name.as_str()) {
            return Ok(found);
        }
        let objects = self.list(&format!("table inet {}", self.name)).await?;
        if !self.is_intact(&objects)? {
            return Ok(found);
        }
        for element in SETS.iter().flat_map(|(set, ..)| elements(&objects, set)) {
            let ip = element.as_str().or_else(|| element["elem"]["val"].as_str());
            let Some(ip) = ip.and_then(|ip| ip.parse::<IpAddr>().ok()) else { continue };
            let label = element["elem"]["comment"].as_str();
            found.labels.extend(label.map(|label| (ip.to_string(), label.to_owned())));
            found.banned.insert(ip.to_string());
        }
        Ok(found)
    }

    async fn write(&self, change: &Change<'_>) -> Result<(), StepError> {
        let mut script = self.install();
        for ip in change.addresses() {
            let [(v4, ..), (v6, ..)] = SETS;
            let set = format!("element inet {} {}", self.name, if ip.is_ipv4() { v4 } else { v6 });
            // Deleting a missing element is an error, and adding an existing one keeps its timeout.
            let _infallible = write!(script, "\nadd {set} {{ {ip} }}\ndelete {set} {{ {ip} }}");
            if let Wanted::Banned { seconds } = change.wanted {
                // The target was parsed as a member id or an address, so it contains no quote.
                let (seconds, target) = (seconds.min(TIMEOUT_SECONDS_MAX), change.target);
                let options = format!("timeout {seconds}s comment \"{target}\"");
                let _infallible = write!(script, "\nadd {set} {{ {ip} {options} }}");
            }
        }
        self.run(&[&script]).await.map(drop).map_err(StepError::Failed)
    }
}
