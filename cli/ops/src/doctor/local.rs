//! The checks of this host: the caller's identity, and the files of its daemons.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_node::Agent;
use quorate_platform::file;
use quorate_platform::identity::Role;
use quorate_proto::inspection;
use quorate_proto::names::last;

use super::Request;
use super::report::{Findings, Outcome};
use super::survey::CoordinatorSurvey;
use crate::failure::{Failure, chain};
use crate::session::{Context, Options};
use crate::signing::Signer;
use crate::tls;

/// The subject of findings about the caller.
const CLIENT: &str = "client";

/// The configurations of the daemons on this host.
pub(super) struct Local {
    coordinator: Option<quorate_coordinator::Config>,
    agent: Option<quorate_node::Config>,
}

impl Local {
    /// Loads the configurations. An invalid one is a finding.
    pub(super) fn load(request: &Request, findings: &mut Findings) -> Result<Self, Failure> {
        let (coordinator, agent) = (&request.coordinator_config, &request.agent_config);
        Ok(Self {
            coordinator: load(
                coordinator,
                "coordinator",
                quorate_coordinator::Config::load,
                findings,
            )?,
            agent: load(agent, "agent", quorate_node::Config::load, findings)?,
        })
    }

    /// Completes `options` from a daemon's configuration if they name no coordinator.
    pub(super) fn connection(&self, options: &Options) -> Result<Options, Failure> {
        let mut options = options.clone();
        if !Context::of(&options)?.endpoints.is_empty() {
            return Ok(options);
        }
        let certificate = if let Some(config) = &self.agent {
            let endpoints = config.endpoints.iter();
            options.endpoints = endpoints.map(|it| format!("{}={}", it.id, it.address)).collect();
            &config.tls.certificate
        } else if let Some(config) = &self.coordinator {
            options.endpoints =
                config.clients.iter().map(|(id, at)| format!("{id}={at}")).collect();
            &config.tls.certificate
        } else {
            return Ok(options);
        };
        options.identity.get_or_insert_with(|| file::parent(certificate).to_owned());
        Ok(options)
    }

    /// Returns the paths of the daemons' pinned charters.
    pub(super) fn charters(&self) -> impl Iterator<Item = &PathBuf> {
        let coordinator = self.coordinator.iter().map(|config| &config.charter);
        coordinator.chain(self.agent.iter().map(|config| &config.charter))
    }

    /// Inspects the daemons that have not reported by themselves. Their own reports are better,
    /// because they run as another user. Returns the key names of the inspected agents.
    pub(super) async fn inspect(
        &self,
        survey: &CoordinatorSurvey,
        charter: Option<&Charter>,
        findings: &mut Findings,
    ) -> BTreeSet<String> {
        if let Some(config) = &self.coordinator
            && !survey.answered().any(|(id, it)| id == config.id && it.inspection.is_ok())
        {
            let inspection = quorate_coordinator::app::inspect(config, None);
            findings.host(&format!("coordinator/{}", config.id), &inspection.checks);
        }
        let Some(config) = &self.agent else { return BTreeSet::new() };
        let name = config.name.as_str();
        let subject = format!("agent/{}", last(name));
        match charter {
            Some(_) if survey.inspection(name).is_some() => {}
            Some(charter) => findings.host(&subject, &Agent::inspect(config, charter).await.checks),
            None => {
                let message = format!("{} is not a readable charter", config.charter.display());
                let fix = "restore it with `quorate charter show --note`";
                findings.add(Outcome::Failed, "files", &subject, message, fix);
            }
        }
        BTreeSet::from([name.to_owned()])
    }

    fn uses(&self, certificate: &Path) -> bool {
        let coordinator = self.coordinator.iter().map(|config| &config.tls.certificate);
        let mut all = coordinator.chain(self.agent.iter().map(|config| &config.tls.certificate));
        all.any(|own| own == certificate)
    }
}

fn load<C, E: std::error::Error>(
    path: &Option<PathBuf>,
    daemon: &str,
    read: fn(&Path) -> Result<C, E>,
    findings: &mut Findings,
) -> Result<Option<C>, Failure> {
    let Some(path) = path else { return Ok(None) };
    if path.try_exists().is_ok_and(|exists| !exists) {
        return Err(Failure::usage(format!("{}: there is no such file", path.display())));
    }
    if let Err(why) = std::fs::File::open(path) {
        let message = format!("cannot read {}: {why}", path.display());
        let fix = format!("run this command as the {daemon}'s user");
        findings.add(Outcome::Unknown, "files", daemon, message, fix);
        return Ok(None);
    }
    let loaded = read(path).inspect_err(|why| {
        let message = Failure::usage(chain(why)).without_keys().message.clone();
        let fix = format!("correct it, and confirm with `quorate {daemon} run --check`");
        findings.add(Outcome::Failed, "files", daemon, message, fix);
    });
    Ok(loaded.ok())
}

/// Checks the caller's certificate and, for an operator, that its key could vote.
pub(super) fn identity(
    context: &Context,
    local: &Local,
    charter: Option<&Charter>,
    findings: &mut Findings,
) {
    let Some(folder) = &context.identity else { return };
    let [certificate, key, ca] =
        [tls::CERTIFICATE, tls::KEY, tls::AUTHORITIES].map(|it| folder.join(it));
    if local.uses(&certificate) {
        return;
    }
    findings.host(CLIENT, &inspection::certificates(None, [&certificate, &key, &ca]));
    let own = tls::inspect(&certificate).ok().and_then(|chain| chain.into_iter().next()?.identity);
    if own.is_none_or(|identity| identity.role() != Role::Operator) {
        return;
    }
    let signer = match Signer::of(None, context) {
        Ok(signer) => signer,
        Err(failure) => {
            let message = format!("this operator cannot sign here: {}", failure.message);
            let fix = failure.help.as_deref().unwrap_or("restore key.pem with the mode 0600");
            return findings.add(Outcome::Warning, "key", CLIENT, message, fix);
        }
    };
    let (name, vkey) = (signer.name(), signer.vkey());
    match charter.map(|charter| charter.operator(name).is_some_and(|line| line.key == *vkey)) {
        Some(true) => findings.pass("key", CLIENT, format!("the charter lists the key of {name}")),
        Some(false) => {
            let message =
                format!("the charter does not list this key of {name}, so it cannot vote");
            let fix = "use the current key, or have the other operators run `quorate key rotate`";
            findings.add(Outcome::Warning, "key", CLIENT, message, fix);
        }
        None => {
            let message = format!("the key of {name} is usable, but may have been revoked");
            findings.add(Outcome::Unknown, "key", CLIENT, message, "reach one coordinator");
        }
    }
}
