//! A grant as the host's owner sees it before accepting: verified, and with the owner's own settings.
//!
//! With parties, another organisation has written the commands that this host would run. Nothing is
//! written until the owner has agreed to exactly those, at a prompt or by their digest.
//!
//! A founder need not be an operator, so the grants of a first charter may be unsigned. Only a request
//! that names its party demands a signature and the owner's consent from the start.

use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, KeyName};
use quorate_attest::key::VerifierKey;
use quorate_attest::number::Incarnation;
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_attest::text::TextWriter;
use quorate_platform::identity::Role;
use quorate_proto::names::last;

use super::accept::{Accepted, Folder, complete, damaged};
use super::draft::listed;
use super::grant::Grant;
use super::keys::key_name;
use super::party_folder::{OwnAuthority, check_party};
use super::{own_settings, signed_grant};
use crate::amendment::describe_parties;
use crate::failure::{Failure, LocalReason, chain};
use crate::{files, tls};

/// A grant that is checked against this host's keys.
pub struct Offer<'a> {
    directory: &'a Path,
    /// The grant, with its files as they would be written.
    grant: Grant,
    charter: Signed<Charter>,
    /// The operator who has signed the grant.
    signer: Option<KeyName>,
    needs_consent: bool,
    authority: Option<OwnAuthority>,
    is_complete: bool,
}

/// Completes the folders in `directory` that [`request`](super::request) began. Complete ones are
/// left unchanged.
///
/// # Errors
/// The grant is for other keys or is damaged, or a key has had a store before. A grant for a request
/// that names a party needs its owner's consent, so it is only saved for `quorate join accept`.
pub(crate) fn accept(directory: &Path, grant: &Grant) -> Result<Accepted, Failure> {
    let offer = Offer::new(directory, grant, None, false)?;
    if offer.is_complete() || !offer.needs_consent {
        return offer.accept();
    }
    let path = directory.join("join.grant");
    grant.write(&path)?;
    let command = shell::quorate("join accept").argument(directory.display());
    let message =
        "the deployment has parties, so this host's owner must agree to the grant's commands";
    Err(Failure::local(LocalReason::NotConfirmed, message)
        .help(format!("run `{}`, and then repeat this command", command.argument(path.display()))))
}

impl<'a> Offer<'a> {
    /// Checks `grant` against the keys in `directory`, and applies the settings in the file `own`.
    /// It writes nothing. `is_compared` says that the owner has given the grant's fingerprint.
    pub fn new(
        directory: &'a Path,
        grant: &Grant,
        own: Option<&Path>,
        is_compared: bool,
    ) -> Result<Self, Failure> {
        let signed = Signed::<Charter>::parse(grant.charter.as_bytes());
        let signed = signed.map_err(|error| damaged(&chain(&error)))?;
        let charter = &signed.statement;
        let folders = Folder::all(directory, grant, charter)?;
        let mut names_party = false;
        for folder in &folders {
            names_party |= check_party(&folder.path, charter, folder.key.name())?;
        }
        let is_first = charter.previous.is_none() && charter.origin.incarnation == Incarnation::MIN;
        let needs_consent = charter.has_parties() && (names_party || !is_first);
        let is_complete = folders.iter().all(Folder::is_complete);
        let is_checked = grant.approval.is_some() || needs_consent;
        if !(is_checked || is_first || is_compared || is_complete) {
            let accept = shell::quorate("join accept").argument(directory.display());
            return Err(Failure::unverified("the grant is refused: it is not signed").help(format!(
                "ask an operator for a new one from `quorate join grant`, or for the fingerprint \
                 that was printed with this one, and run `{accept} GRANT --fingerprint DIGEST`"
            )));
        }
        let signer = is_checked.then(|| signed_grant::signer(grant, &signed));
        let signer = signer.transpose().map_err(|why| {
            Failure::unverified(format!("the grant is refused: {why}"))
                .help("ask an operator for a new one from `quorate join grant`")
        })?;
        let authority = own_authority(directory, charter, &folders)?;
        let agent = folders.iter().position(|folder| folder.identity.role() == Role::Agent);
        let mut configured = grant.clone();
        if let Some(at) = agent {
            let (files, name) = (&mut configured.roles[at].files, folders[at].key.name());
            own_settings::check_granted(files)?;
            let operators = charter.has_parties().then(|| own_operators(directory, charter, name));
            let own = own.map(own_settings::read).transpose()?.unwrap_or_default();
            own_settings::apply(files, own, operators.as_deref())?;
        }
        if own.is_some() && agent.is_none_or(|at| folders[at].is_complete()) {
            return Err(Failure::usage("--own: this grant configures no new agent")
                .help("leave it out; to change an agent that has joined, edit its agent.toml"));
        }
        let (grant, charter) = (configured, signed);
        Ok(Self { directory, grant, charter, signer, needs_consent, authority, is_complete })
    }

    /// Returns whether the owner must agree to the settings even where there is no prompt.
    pub fn needs_consent(&self) -> bool {
        self.needs_consent
    }

    /// Returns whether the deployment has parties.
    pub fn has_parties(&self) -> bool {
        self.charter.statement.has_parties()
    }

    /// Returns whether every folder is complete, so that accepting would write nothing.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the path and the settings of each file that would be written.
    pub fn settings(&self) -> Vec<(String, String)> {
        self.grant.settings(&self.charter.statement)
    }

    /// Says who has signed, and which charter this host would trust.
    pub fn summary(&self) -> Vec<String> {
        let charter = &self.charter.statement;
        let mut lines =
            vec![format!("The charter is {}, of epoch {}.", charter.id(), charter.epoch)];
        lines.extend(describe_parties(charter));
        let Some(signer) = &self.signer else {
            lines.push(
                "The grant is not signed, so compare its fingerprint with its author.".to_owned(),
            );
            return lines;
        };
        let others = if charter.has_parties() { "two other parties" } else { "an operator" };
        let signers = self.charter.lines.iter().filter_map(|line| charter.operator_of_line(line));
        let signers = Vec::from_iter(signers.map(|key| last(key.name().as_str())));
        lines.push(format!(
            "The charter is signed by {}, and the grant by {}. Unless you have signed this charter \
             yourself, compare its digest with {others}.",
            signers.join(", "),
            last(signer.as_str())
        ));
        lines
    }

    /// Returns the digest of the charter and of every file that would be written.
    pub fn digest(&self) -> Digest {
        let mut writer = TextWriter::start("quorate-grant-settings/v1");
        writer.line("charter", self.charter.statement.id());
        for part in &self.grant.roles {
            for (name, text) in &part.files {
                let path = Digest::of(format!("{}/{name}", part.role).as_bytes());
                writer.line("file", format!("{path} {}", Digest::of(text.as_bytes())));
            }
        }
        Digest::of(writer.finish().as_bytes())
    }

    /// Completes the folders. If it [`Offer::needs_consent`], the caller must have that to [`Offer::digest`].
    pub fn accept(&self) -> Result<Accepted, Failure> {
        let charter = &self.charter.statement;
        let parts = self.grant.roles.iter();
        let settings = parts.filter_map(|it| Some((it.role.parse().ok()?, it.files.clone())));
        let (settings, authority) = (settings.collect(), self.authority.as_ref());
        let mut accepted = complete(self.directory, &self.grant, charter, &settings, authority)?;
        accepted.warnings.extend(self.enrolment());
        Ok(accepted)
    }

    /// Returns the advice to enrol the agent's journal, if the grant's signer could not do that.
    fn enrolment(&self) -> Option<String> {
        let charter = &self.charter.statement;
        let part = self.grant.roles.iter().find(|part| part.journal.is_some())?;
        let (key, journal) = (part.key.parse::<VerifierKey>().ok()?, part.journal.as_ref()?);
        let is_foreign = charter.party_of(self.signer.as_ref()?) != charter.party_of(key.name());
        let enrol = shell::quorate("agent enrol").argument(last(key.name().as_str()));
        let enrol = enrol.option("--instance", journal).option("--reason", "joined with a new key");
        (is_foreign && charter.previous.is_some()).then(|| {
            format!("if an earlier agent had this name, your own operator must run `{enrol}`")
        })
    }
}

/// Returns this host's authority if the charter pins authorities. It must be the pinned one.
fn own_authority(
    directory: &Path,
    charter: &Charter,
    folders: &[Folder<'_>],
) -> Result<Option<OwnAuthority>, Failure> {
    if !tls::has_pins(charter) {
        return Ok(None);
    }
    let Some(own) = OwnAuthority::find(directory, &charter.origin.network)? else {
        return Ok(None);
    };
    let mut names = folders.iter().map(|folder| folder.key.name());
    match names.find(|name| !tls::may_issue(charter, &own.certificate, name)) {
        None => Ok(Some(own)),
        Some(name) => Err(Failure::unverified(format!(
            "the grant's charter pins another TLS authority for {name} than the one in {}",
            directory.display()
        ))
        .help("ask for a charter that was drafted from your request, and for its grant")),
    }
}

/// Returns the operators who speak for the host of `agent`: the one whose key is in `directory`, or else
/// those of its party.
fn own_operators(directory: &Path, charter: &Charter, agent: &KeyName) -> Vec<VerifierKey> {
    let party = charter.party_of(agent);
    let speaks = |key: &&VerifierKey| {
        charter.party_of(key.name()) == party && !charter.only_votes(key.name())
    };
    let path = directory.join(Role::Operator.as_str()).join(key_name(Role::Operator));
    let local = files::read_public(&path).ok();
    let local = local.and_then(|key| listed(charter, Role::Operator, key.public()));
    match local.filter(speaks) {
        Some(key) => vec![key.clone()],
        None => charter.operator.iter().map(|line| &line.key).filter(speaks).cloned().collect(),
    }
}
