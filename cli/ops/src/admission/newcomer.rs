//! A host or an operator on the way into the charter: from new keys to complete folders.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, NetworkName};
use quorate_attest::signed::Signed;
use quorate_platform::file::{self, Replace};
use quorate_platform::key_file;
use quorate_proto::client::grant_topic;
use zeroize::Zeroizing;

use super::accept::{Settings, complete};
use super::grant::Grant;
use super::keys::{self, Roles};
use super::line::RequestLine;
use super::party_folder::OwnAuthority;
use super::request::Request;
use super::{Trust, fetch};
use crate::deployment::HostPort;
use crate::door::Doors;
use crate::failure::Failure;
use crate::{files, tls};

/// The request, beside the folders of its roles.
pub(crate) const REQUEST: &str = "join.request";

/// The keys in `directory/ROLE`, and the request that names them.
#[derive(Debug)]
pub struct Newcomer {
    /// The directory with a folder for each role.
    pub directory: PathBuf,
    /// The request, which holds no secret.
    pub line: RequestLine,
    /// The secret with which it fetches its grant from a coordinator.
    ticket: Digest,
}

/// A grant that is verified against a newcomer's keys and its own file.
#[derive(Debug)]
pub struct Admission {
    /// The charter that lists the newcomer.
    pub charter: Signed<Charter>,
    /// The grant.
    pub grant: Grant,
    /// The grant as it was signed and sent.
    pub bytes: Vec<u8>,
    /// What the newcomer's own operators may still have to do.
    pub warnings: Vec<String>,
}

impl Newcomer {
    /// Generates the keys that `roles` lack, and signs the request. An earlier request for the same
    /// keys and names stays, because the operators may have compared its fingerprint.
    ///
    /// # Errors
    /// A folder holds other files, or a daemon's key that has had a store.
    pub fn prepare(
        directory: &Path,
        network: &NetworkName,
        roles: &Roles,
    ) -> Result<Self, Failure> {
        let request = keys::ensure(directory, network, roles)?;
        let earlier = Self::open(directory).ok().flatten();
        if let Some(earlier) = earlier.filter(|it| it.line.request.asks_like(&request)) {
            return Ok(earlier);
        }
        let (path, note) = (directory.join(REQUEST), keys::sign(directory, &request)?);
        file::replace(&path, &note, Replace::DURABLE).map_err(|why| Failure::file(&path, why))?;
        Self::of(directory, note)
    }

    /// Returns the newcomer in `directory`, if it has made a request.
    ///
    /// # Errors
    /// The request is damaged, or its keys are gone.
    pub fn open(directory: &Path) -> Result<Option<Self>, Failure> {
        let path = directory.join(REQUEST);
        path.exists().then(|| Self::of(directory, files::read_note(&path)?)).transpose()
    }

    fn of(directory: &Path, note: Vec<u8>) -> Result<Self, Failure> {
        let damaged = |why| Failure::file(&directory.join(REQUEST), why);
        let request = Request::verified(&note).map_err(damaged)?;
        // Unlike a signing key, which may be in ssh-agent, every role has this key in a file.
        let role = request.keys().next().map_or("", |(role, _)| role.as_str());
        let key = key_file::read_secret(&directory.join(role).join(tls::KEY))?;
        let secret = Zeroizing::new(["quorate-join-ticket/v2\n", key.as_str()].concat());
        let ticket = Digest::of(secret.as_bytes());
        let line = RequestLine::new(note, Digest::of(ticket.as_bytes())).map_err(damaged)?;
        Ok(Self { directory: directory.to_owned(), line, ticket })
    }

    /// Looks once for its grant at `doors`, and then at the client addresses of `coordinators`.
    ///
    /// # Errors
    /// There are grants, and none of them verifies.
    pub async fn fetch(
        &self,
        trust: &Trust,
        doors: &Doors,
        coordinators: &[HostPort],
    ) -> Result<Option<Admission>, Failure> {
        let letters = doors.read(&grant_topic(&self.line.ticket)).await.into_iter().rev();
        let mut found = Vec::from_iter(letters.map(|it| it.body).filter(|it| !it.is_empty()));
        if !found.iter().any(|bytes| self.verify(bytes, trust).is_ok()) {
            found.extend(fetch::grants(coordinators, &trust.network, &self.ticket).await);
        }
        let mut checked = Vec::from_iter(found.iter().map(|bytes| self.verify(bytes, trust)));
        // An operator without the authority's key may have answered too.
        checked.sort_by_key(|it| it.as_ref().map_or(2, |it| u8::from(!it.is_certified())));
        checked.into_iter().next().transpose()
    }

    /// Verifies a signed grant.
    ///
    /// # Errors
    /// It is not the answer of the operators of `trust` to this request.
    pub fn verify(&self, bytes: &[u8], trust: &Trust) -> Result<Admission, Failure> {
        trust.admit(bytes, &self.line.request).map_err(|why| {
            Failure::unverified(format!("the grant is refused: {why}")).help(
                "copy the operators' current file to this machine, and have them repeat `quorate apply`",
            )
        })
    }

    /// Completes the folders, and creates each daemon's store. Complete ones are left unchanged.
    ///
    /// # Errors
    /// A key has had a store before, or a write failed. The same call then goes on.
    pub fn accept(&self, admission: &Admission, settings: &Settings) -> Result<(), Failure> {
        let charter = &admission.charter.statement;
        let own = OwnAuthority::pinned(&self.directory, charter, &self.line.request)?;
        complete(&self.directory, &admission.grant, charter, settings, own.as_ref())
    }

    /// Deletes the request, once it is answered.
    pub(crate) fn forget(directory: &Path) {
        // One that stays behind is only replaced by the next.
        drop(fs::remove_file(directory.join(REQUEST)));
    }
}

impl Admission {
    /// Returns whether it has a certificate for each role.
    pub fn is_certified(&self) -> bool {
        self.grant.is_certified()
    }
}

impl Request {
    /// Returns the key of the operator that it asks for.
    pub fn operator_key(&self) -> Option<&quorate_attest::key::VerifierKey> {
        self.operator.as_ref().map(|(_, keys)| &keys.signing)
    }

    /// Returns whether `other` has the same keys under the same names. The file has the addresses.
    fn asks_like(&self, other: &Self) -> bool {
        let keys = |it: &Self| Vec::from_iter(it.keys().map(|(_, keys)| keys.signing.clone()));
        let member = |it: &Self| it.agent().map(|role| role.member.clone());
        keys(self) == keys(other)
            && member(self) == member(other)
            && (&self.party, self.only_votes) == (&other.party, other.only_votes)
    }
}
