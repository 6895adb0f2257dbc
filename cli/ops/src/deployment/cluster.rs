//! The options that describe a guarded cluster, and the members and playbooks that follow from them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use quorate_attest::id::{AdapterName, MemberId};
use quorate_member::host::launch::Launch;
use quorate_member::probe::Probe;
use quorate_member::profile::{Flags, Profile, Template, gated_command};
use quorate_node::adapters::unknown_adapter;
use quorate_node::playbook::Playbook;
use quorate_systems as systems;

use super::{Addresses, Member, PinnedPlaybook};
use crate::failure::Failure;
use crate::files::playbook;

/// A member and its client address, as `--members` names it.
#[derive(Debug, Clone)]
pub struct NamedMember {
    /// Its name.
    pub name: MemberId,
    /// Its `host:port`, unless that is the default.
    pub address: Option<String>,
    /// The address, if it was given as a URL such as `redis://host:port`.
    pub url: Option<String>,
}

impl NamedMember {
    /// Describes a member.
    pub const fn new(name: MemberId, address: Option<String>, url: Option<String>) -> Self {
        Self { name, address, url }
    }
}

impl FromStr for NamedMember {
    type Err = <MemberId as FromStr>::Err;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, given) = text.split_once('=').unwrap_or((text, ""));
        let given = given.trim();
        let (address, url) = match given.split_once("://") {
            Some((_, rest)) => (rest.split(['/', '?', '#']).next().unwrap_or(rest), Some(given)),
            None => (given, None),
        };
        let address = (!address.is_empty()).then(|| address.to_owned());
        Ok(Self { name: name.trim().parse()?, address, url: url.map(str::to_owned) })
    }
}

/// A guarded cluster, as `init` and the file describe it.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    adapter: AdapterName,
    members: Vec<NamedMember>,
    /// The probes of each member, which may contain `{member}` and `{address}`.
    pub probe: Vec<String>,
    /// The start command of each member, with the same placeholders.
    pub command: Option<String>,
    /// The playbooks to pin instead of the system's own.
    pub playbooks: Vec<PathBuf>,
    /// The flags that describe the guarded system.
    pub flags: Flags,
    /// The template of a system file, which takes the place of a built-in system's.
    pub system_file: Option<Template>,
}

impl ClusterOptions {
    /// Describes a cluster with default options.
    pub fn new(adapter: AdapterName, members: Vec<NamedMember>) -> Self {
        let (probe, playbooks, flags) = Default::default();
        Self { adapter, members, probe, command: None, playbooks, flags, system_file: None }
    }

    fn profile(&self) -> Option<&'static Profile> {
        systems::profile(self.adapter.as_str())
    }

    fn template(&self) -> Option<&Template> {
        self.system_file.as_ref().or_else(|| self.profile()?.template.as_ref())
    }

    /// Explains why the agents of a known system get no gate and no adapter, if that is so.
    fn missing(&self) -> Option<String> {
        self.template()?.missing(self.adapter.as_str(), &self.flags, self.command.is_some())
    }

    /// Returns whether the members will start behind the gate.
    pub fn has_gate(&self) -> bool {
        self.template().is_some_and(|it| it.has_gate) && self.missing().is_none()
            || self.gates_plain_command()
    }

    /// Returns whether `--command` starts a member with data for which no template writes the gate.
    fn gates_plain_command(&self) -> bool {
        let Some(command) = &self.command else { return false };
        if let Some(template) = self.template() {
            return template.has_gate && self.missing().is_some();
        }
        let urls = self.members.iter().filter_map(|member| member.url.as_ref());
        let schemes = urls.chain(&self.probe).filter_map(|url| Some(url.split_once("://")?.0));
        let has_data = |name: &str| systems::profile(name).is_some_and(Profile::has_start_check);
        // A scheme for TLS ends with an `s`.
        let mut names = schemes.flat_map(|it| [it, it.strip_suffix('s').unwrap_or(it)]);
        has_data(self.adapter.as_str())
            || names.any(has_data)
            || systems::is_gated_system(&Launch::new(command.split_whitespace(), [], None))
    }

    /// Validates the options, and returns the members.
    pub fn members(&self, coordinators: &[Addresses]) -> Result<Vec<Member>, Failure> {
        self.flags.names().try_for_each(|flag| self.check_accepted(flag))?;
        if self.adapter.as_str() == systems::system_file::NAME && self.system_file.is_none() {
            return Err(Failure::usage(format!("--adapter {} needs a system file", self.adapter))
                .help("give --system FILE instead"));
        }
        let port = self.template().map_or(80, |it| it.client_port);
        if let Some(NamedMember { name, .. }) =
            self.members.iter().find(|it| port == 0 && it.address.is_none())
        {
            return Err(Failure::usage(format!("--members: the port of {name} is unknown"))
                .help(format!("write {name}=HOST:PORT, or add `port` to the system file")));
        }
        let lacks_port = |host: &str| !host.contains(':') || host.ends_with(']');
        let address = |named: &NamedMember| match &named.address {
            Some(host) if self.system_file.is_some() && port != 0 && lacks_port(host) => {
                format!("{host}:{port}")
            }
            Some(address) => address.clone(),
            None => format!("{}:{port}", named.name),
        };
        let addresses: Vec<String> = self.members.iter().map(address).collect();
        let engine = self.profile().and_then(|profile| profile.shared_engine);
        let shared = engine.map_or(Ok(None), |include| include(&self.flags))?;
        let each = self.members.iter().zip(&addresses);
        let mut members: Vec<Member> = each
            .map(|(named, at)| Member { include: shared.clone(), ..self.member(named, at) })
            .collect();
        match (self.template(), self.missing()) {
            // A relay without an adapter is only probed, which a URL can describe.
            (Some(_), missing)
                if self.members.iter().any(|named| named.url.is_some())
                    && !(missing.is_some() && systems::is_independent(self.adapter.as_str())) =>
            {
                let message = format!("--members: with --adapter {}, give HOST:PORT", self.adapter);
                return Err(Failure::usage(message).help("leave out the URL's scheme and path"));
            }
            (Some(template), None) => {
                let each = members.iter().zip(&addresses);
                let given: Vec<_> =
                    each.map(|(one, at)| (&one.name, &**at, &*one.command)).collect();
                let taken =
                    coordinators.iter().flat_map(|it| [it.at(it.client_port), it.at(it.peer_port)]);
                let adapter = self.adapter.as_str();
                let all = template.configure(adapter, &self.flags, &given, taken.collect())?;
                for (member, include) in members.iter_mut().zip(all) {
                    if self.probe.is_empty() {
                        member.probe.clone_from(&include.probe);
                    }
                    member.include = Some(include);
                }
            }
            _ if self.gates_plain_command()
                && self.flags.names().all(|flag| flag == "--gate-program") =>
            {
                for member in &mut members {
                    member.command = gated_command(&self.flags, &member.name, &member.command)?;
                }
            }
            (_, why) if self.flags.names().next().is_some() && shared.is_none() => {
                let known = any_of(systems::profiles().filter(|it| it.template.is_some()));
                return Err(Failure::usage(why.unwrap_or_else(|| {
                    format!("--data-dir and the flags listed with it need --adapter {known}")
                }))
                .help("quorate init --help"));
            }
            (Some(_) | None, _) => {}
        }
        for Member { name, probe, .. } in &members {
            let parsed = probe.split('\n').try_for_each(|one| one.parse::<Probe>().map(drop));
            parsed.map_err(|why| {
                Failure::usage(format!("the probe of {name} is invalid: {why}"))
                    .help("check --probe and the member's address in --members")
            })?;
        }
        Ok(members)
    }

    /// Refuses a flag that belongs to other systems.
    fn check_accepted(&self, flag: &str) -> Result<(), Failure> {
        let accepts = |profile: &&Profile| profile.flags.contains(&flag);
        let others = any_of(
            systems::profiles().filter(|it| accepts(it) && it.name != systems::system_file::NAME),
        );
        if others.is_empty() || self.profile().as_ref().is_some_and(accepts) {
            return Ok(());
        }
        let help = match flag {
            "--backup-store" => {
                "add [adapter.data] to each agent.toml, as in docs/reference/actions.md"
            }
            _ => "quorate init --help",
        };
        Err(Failure::usage(format!("{flag} applies to --adapter {others} only")).help(help))
    }

    fn member(&self, named: &NamedMember, address: &str) -> Member {
        let name = &named.name;
        let filled =
            |text: &str| text.replace("{member}", name.as_str()).replace("{address}", address);
        let command = self.command.as_deref().unwrap_or_default();
        Member {
            name: name.clone(),
            probe: filled(&self.probes(named, address)),
            command: command.split_whitespace().map(filled).collect(),
            include: None,
        }
    }

    /// Returns the probes of a member, one per line: those of `--probe`, or its URL, or the protocol of
    /// its adapter or of its port, or else a TCP connection.
    fn probes(&self, named: &NamedMember, address: &str) -> String {
        if !self.probe.is_empty() {
            return self.probe.join("\n");
        }
        let of_adapter = self.template().map(|template| template.probe("{address}", false));
        named.url.clone().or(of_adapter).unwrap_or_else(|| {
            let mut known = systems::profiles().filter_map(|profile| profile.port_probe.as_ref());
            let of_port = known.find(|(port, _)| address.ends_with(&format!(":{port}")));
            of_port.map_or("tcp://{address}", |(_, probe)| probe.as_ref()).to_owned()
        })
    }

    /// Returns the playbooks of `--playbook`, or else those shipped for the system.
    pub fn playbooks(&self, members: &[Member]) -> Result<Vec<PinnedPlaybook>, Failure> {
        let is_complete = members.iter().all(|member| member.include.is_some());
        let Some(profile) = self.profile().filter(|_| is_complete && self.playbooks.is_empty())
        else {
            return self.playbooks.iter().map(|path| pinned(path)).collect();
        };
        let voters = members.iter().filter(|it| !self.flags.is_full_node(&it.name)).count();
        let mut shipped = Vec::new();
        for (file, text) in profile.playbooks.iter() {
            let playbook =
                Playbook::parse(text).map_err(|why| playbook::refused(Path::new(file), &why))?;
            let mut observers = playbook.detect.signals.iter().map(|signal| signal.observers);
            if observers.all(|needed| usize::try_from(needed).is_ok_and(|n| n <= voters)) {
                let (file, text) = ((*file).to_owned(), (*text).to_owned());
                shipped.push(PinnedPlaybook { playbook, file, text });
            }
        }
        Ok(shipped)
    }

    /// Returns warnings about options that are valid but probably not what was meant.
    pub fn warnings(&self, members: &[Member]) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.missing());
        warnings.extend(unknown_adapter(self.adapter.as_str()));
        if self.template().is_none() && members.iter().all(|member| member.include.is_none()) {
            warnings.extend(self.profile().filter(|it| it.has_adapter()).map(|it| {
                format!(
                    "the agents get no [adapter.{}], so they cannot execute its actions; add that \
                     table to each agent.toml, as the system's page in docs/systems says",
                    it.name
                )
            }));
        }
        if self.command.as_ref().is_some_and(|command| command.contains(['"', '\''])) {
            let why = "--command is split at spaces and its quotes are passed on as they are; edit \
                       `command` in the agents' configuration if an argument contains a space";
            warnings.push(why.to_owned());
        }
        for (flag, texts) in [("--command", self.command.as_slice()), ("--probe", &self.probe[..])]
        {
            let names = texts.iter().flat_map(|text| text.split('{').skip(1));
            let unknown = names.filter_map(|rest| Some(rest.split_once('}')?.0)).find(|name| {
                let is_word = !name.is_empty() && name.chars().all(char::is_alphabetic);
                is_word && !matches!(*name, "member" | "address")
            });
            let known = "the placeholders are {member} and {address}";
            warnings
                .extend(unknown.map(|name| format!("{flag}: {{{name}}} is not replaced; {known}")));
        }
        let includes = members.iter().filter_map(|member| member.include.as_ref());
        warnings.extend(includes.flat_map(|it| it.warnings.clone()).collect::<BTreeSet<_>>());
        let is_blind = members.iter().any(|member| member.probe.starts_with("tcp://"));
        if is_blind && self.probe.is_empty() && self.command.is_some() {
            let why = "the default probe only opens a TCP connection, which a hung member still \
                       accepts; name its protocol, such as --probe 'http://{address}/health' or \
                       'redis://{address}'";
            warnings.push(why.to_owned());
        }
        warnings
    }
}

/// Formats the names of systems as `a, b or c`.
pub(crate) fn any_of(profiles: impl Iterator<Item = &'static Profile>) -> String {
    let names: Vec<&str> = profiles.map(|profile| &*profile.name).collect();
    match names.split_last() {
        Some((last, others @ [_, ..])) => format!("{} or {last}", others.join(", ")),
        Some(_) | None => names.concat(),
    }
}

fn pinned(path: &Path) -> Result<PinnedPlaybook, Failure> {
    let (playbook, text) = playbook::read(path)?;
    let name = path.file_name().and_then(|name| name.to_str());
    let name = name.ok_or_else(|| Failure::file(path, "its name is not UTF-8"))?;
    // Agents load only files that end in `.toml`.
    let file = format!("{}.toml", name.strip_suffix(".toml").unwrap_or(name));
    Ok(PinnedPlaybook { playbook, file, text })
}

/// Refuses repeated members and playbooks.
pub fn check_cluster(members: &[Member], playbooks: &[PinnedPlaybook]) -> Result<(), Failure> {
    distinct("--members", members.iter().map(|one| one.name.as_str()))?;
    distinct("--playbook", playbooks.iter().map(|one| one.file.as_str()))?;
    distinct("--playbook", playbooks.iter().map(|one| one.playbook.id.as_str()))
}

/// Refuses a name that `flag` gives twice.
pub fn distinct<'a>(flag: &str, mut names: impl Iterator<Item = &'a str>) -> Result<(), Failure> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => {
            Err(Failure::usage(format!("{flag} names {name} twice; each must be unique")))
        }
        None => Ok(()),
    }
}
