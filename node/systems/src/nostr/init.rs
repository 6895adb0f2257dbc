//! The configuration that `init` writes for an agent beside a relay.

use std::collections::BTreeSet;

use quorate_member::profile::{
    Configure, FlagError, Flags, HostPort, Include, Needs, START, Start, SystemMember, Template,
    array, process_keys, quoted,
};

pub(super) const PLAYBOOKS: &[(&str, &str)] = shipped!("s29-flood.toml");
/// The observers that this playbook needs.
const OBSERVERS: usize = 3;

const DENY_LIST: &str = "--deny-list";
const DENY_LIST_KEY: &str = "--deny-list-key";
const RELOAD: &str = "--reload-command";
const SECRET: &str = "--admin-secret";

/// The way in which a relay takes a ban.
#[derive(Debug, Clone, Copy)]
pub(super) enum Interface {
    File,
    Nip86,
    Nostream,
}

impl Interface {
    pub(super) const fn adapter(self) -> &'static str {
        match self {
            Self::File => "nostr-file",
            Self::Nip86 => "nip86",
            Self::Nostream => "nostream",
        }
    }

    /// Returns its flags. The first is required, and names a file.
    pub(super) const fn flags(self) -> &'static [&'static str] {
        match self {
            Self::File => &[DENY_LIST, DENY_LIST_KEY, RELOAD],
            Self::Nip86 | Self::Nostream => &[SECRET],
        }
    }

    pub(super) fn template(self) -> Template {
        let needs = Needs::Flag(self.flags()[0], "can ban no key");
        Template { has_gate: false, needs, ..Template::new(80, "tcp://{address}", self) }
    }

    /// Formats the keys of its table that say how to reach the list.
    fn keys(self, own: &SystemMember, socket: &str, flags: &Flags) -> String {
        let file = flags.path(self.flags()[0], &own.name).ok().flatten().unwrap_or_default();
        let (file, url) = (quoted(&file), quoted(&own.client_url()));
        match self {
            Self::Nip86 => format!("url = {url}\nkey_file = {file}\n"),
            Self::Nostream => format!("url = {url}\npassword_file = {file}\n"),
            Self::File => {
                let key = flags.get(DENY_LIST_KEY).map(|key| format!("key = {}\n", quoted(&key)));
                let reload = flags.get(RELOAD).map(|command| {
                    let command = command.replace("{member}", own.name.as_str());
                    format!("reload = {}\n", array(command.split_whitespace()))
                });
                let optional: String = key.into_iter().chain(reload).collect();
                format!("relay = {socket}\nfile = {file}\n{optional}")
            }
        }
    }
}

impl Configure for Interface {
    fn complete(
        &self,
        flags: &Flags,
        members: &mut [SystemMember],
        _: BTreeSet<HostPort>,
    ) -> Result<(), FlagError> {
        let of_gates = ["--fence-agent", "--forensic-dir"];
        if let Some(flag) = of_gates.into_iter().find(|flag| flags.has(flag)) {
            return Err(FlagError::new(format!("{flag} does not apply to relays; leave it out")));
        }
        let (flag, mut files) = (self.flags()[0], BTreeSet::new());
        let warning = if members.len() < OBSERVERS {
            format!("with fewer than {OBSERVERS} relays, only operators ban a key")
        } else {
            "the agents ban a key for an hour after 200 events in a minute; list your bridges and \
             bots under `exempt` in each agent's table `flood`"
                .to_owned()
        };
        for member in members {
            let file = flags.path(flag, &member.name)?;
            if flag == DENY_LIST && !files.insert((member.client.host.clone(), file)) {
                let why = format!("{flag}: two relays on {} would share it", member.client.host);
                return Err(FlagError::new(why).help("put {member} into the path"));
            }
            member.warnings.push(warning.clone());
            member.warnings.extend((flag == DENY_LIST).then(|| {
                format!(
                    "each agent's user (that of the relay's unit, or else quorate-agent) must be allowed to write \
                     the file of {flag} and to run any {RELOAD}; `quorate doctor` checks the file"
                )
            }));
        }
        Ok(())
    }

    fn write(&self, file: &mut Include, own: &SystemMember, _: &[SystemMember], flags: &Flags) {
        let manager = match &own.start {
            Start::Generated { .. } => String::new(),
            Start::Unit(unit) => format!("\n[adapter.systemd]\nunit = {}\n", quoted(unit)),
            Start::Command(command) => format!(
                "\n# The start command; it runs without a shell.\n[member_process]\ncommand = {}\n{}",
                array(command),
                process_keys(if flags.has("--data-dir") { &own.data_dir } else { "." }, START),
            ),
        };
        let scheme = if own.is_tls() { "wss" } else { "ws" };
        let (name, socket) = (self.adapter(), quoted(&format!("{scheme}://{}", own.client)));
        let (keys, access) = (self.keys(own, &socket, flags), own.access.lines());
        file.text.push_str(&format!(
            "{manager}\n[adapter.{name}]\n{keys}{access}\n\
             # A key with as many events within the window is banned, unless it is exempt.\n\
             [adapter.{name}.flood]\nrelay = {socket}\nevents = 200\nwindow_seconds = 60\n\
             exempt = []\n"
        ));
    }
}
