//! Issues the grants of admitted newcomers, and leaves each where its owner looks for it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_attest::charter::{Charter, CoordinatorAddress};
use quorate_attest::id::{ClusterId, Digest, MemberId};
use quorate_attest::signed::Signed;
use quorate_platform::file::{self, Replace};
use quorate_proto::client::grant_topic;

use super::Applicant;
use crate::admission::{self, Grant, Issuer};
use crate::description::DeploymentFile;
use crate::door::Doors;
use crate::failure::Failure;
use crate::mailbox::Mailboxes;
use crate::round::{Carrier, Pending};
use crate::session::Session;
use crate::signing::Signer;
use crate::{files, tls};

/// Grants, each with the fingerprint of its request.
type Grants = Vec<(Digest, Grant)>;

/// The inputs of the grants under one charter.
#[derive(Clone, Copy)]
pub struct Delivery<'a> {
    /// The operator's file.
    pub file: &'a DeploymentFile,
    /// The charter that lists the newcomers.
    pub charter: &'a Signed<Charter>,
    /// The addresses of coordinators that the charter does not record.
    pub coordinators: &'a BTreeMap<u64, CoordinatorAddress>,
    /// The coordinators, unless none runs yet.
    pub session: Option<&'a Session>,
    /// The waiting hosts.
    pub doors: &'a Doors,
    /// The keys that the caller signs with.
    pub signers: &'a [Signer],
    /// The folder with the authority's key, if this machine has one.
    pub authority: Option<&'a Path>,
    /// Whether the newcomers get their certificates elsewhere.
    pub own_ca: bool,
    /// The file that carries the signatures. Each grant is then also written beside it.
    pub out: Option<&'a Path>,
}

/// The result of [`Delivery::deliver`].
#[derive(Debug, Default)]
pub struct Delivered {
    /// The newcomers whose grants were left now, each with its grant.
    pub granted: Vec<(MemberId, Vec<u8>)>,
    /// Those whose certificates only an operator with another authority can issue.
    pub lacking: Vec<MemberId>,
    /// Reasons why a newcomer may not start.
    pub warnings: Vec<String>,
}

/// The operators' way to each other: the mailboxes, or the doors before any coordinator runs.
pub(crate) struct Post<'a> {
    mailboxes: Option<Mailboxes>,
    doors: &'a Doors,
    signer: Option<&'a Signer>,
}

impl Carrier for Post<'_> {
    fn post<'a>(&'a self, topic: &'a str, body: &'a [u8]) -> Pending<'a, ()> {
        Box::pin(async move {
            match (&self.mailboxes, self.signer) {
                (Some(mailboxes), _) => mailboxes.post(topic, body).await,
                (None, Some(signer)) => self.doors.post(signer, topic, body).await.map(drop),
                (None, None) => Err(Failure::usage("no signing key is configured")),
            }
        })
    }

    fn fetch<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Vec<u8>>> {
        Box::pin(async move {
            let letters = match &self.mailboxes {
                Some(mailboxes) => mailboxes.read(prefix).await?,
                None => self.doors.read(prefix).await,
            };
            Ok(letters.into_iter().map(|letter| letter.body).collect())
        })
    }
}

/// Returns the path of a newcomer's grant, which is beside the file `out`.
pub(crate) fn grant_file(
    file: &DeploymentFile,
    out: &Path,
    name: &MemberId,
    is_operator: bool,
) -> PathBuf {
    let is_taken = is_operator && file.hosts.iter().any(|host| host.name == *name);
    file::parent(out).join(format!("{}{name}.grant", if is_taken { "operator-" } else { "" }))
}

impl<'a> Delivery<'a> {
    /// Returns the same under another charter. A founder's folder has the authority's key only if this
    /// founder signed first, so the authority is left out unless that is there.
    pub(crate) fn under(&self, charter: &'a Signed<Charter>) -> Self {
        let is_there = |it: &&Path| self.session.is_some() || it.join(tls::AUTHORITY_KEY).exists();
        Self { charter, authority: self.authority.filter(is_there), ..*self }
    }

    pub(crate) async fn post(&self) -> Post<'a> {
        let mailboxes = match self.session {
            Some(session) => Some(Mailboxes::find(session).await),
            None => None,
        };
        Post { mailboxes, doors: self.doors, signer: self.signers.first() }
    }

    fn topic(&self) -> String {
        format!("grants/{}", self.charter.statement.id()).replace(':', "-")
    }

    /// Returns the grants that operators have signed in advance. The oldest come first, so that all take
    /// the same if two founders have each made an authority.
    pub(crate) async fn prepared(&self) -> Result<Grants, Failure> {
        let letters = self.post().await.fetch(&self.topic()).await?;
        Ok(letters.iter().flat_map(|letter| Grant::unbundle(letter, self.charter)).collect())
    }

    /// Issues the grants that this machine can, before the charter is complete. A failure afterwards
    /// would leave coordinators in the charter that cannot start.
    ///
    /// # Errors
    /// A certificate cannot be issued, or the letter cannot be posted.
    pub async fn prepare(&self, newcomers: &[&Applicant]) -> Result<(), Failure> {
        let (issued, _) = self.issue(newcomers)?;
        let grants = Vec::from_iter(issued.into_iter().map(|(_, grant)| grant));
        if self.out.is_none() && !grants.is_empty() {
            self.post().await.post(&self.topic(), &Grant::bundle(&grants)).await?;
        }
        Ok(())
    }

    /// Returns the signed grants that are of use to their owners, and warnings.
    fn issue(&self, newcomers: &[&Applicant]) -> Result<(Grants, Vec<String>), Failure> {
        let charter = &self.charter.statement;
        let signer = self.signers.iter().find(|it| admission::may_grant(charter, it.vkey()));
        let Some(signer) = signer.filter(|_| !newcomers.is_empty()) else {
            return Ok(Default::default());
        };
        let authority = self.authority.filter(|_| !self.own_ca).map(tls::authority).transpose()?;
        self.create_members_authorities(newcomers)?;
        // While the authority is being replaced, the operator trusts both.
        let identity = self.session.and_then(|session| session.context.identity.as_ref());
        let trusted = identity.map(|folder| files::read_edited(&folder.join(tls::AUTHORITIES)));
        let mut trusted = trusted.transpose()?.unwrap_or_default();
        if tls::has_pins(charter) {
            let requests = self.file.operators.iter().filter_map(|it| it.request.as_ref());
            trusted.push('\n');
            trusted.extend(requests.filter_map(|line| line.request.authority_pem()));
        }
        let describe = |name: &ClusterId| {
            let mut cluster = self.file.describe(name)?;
            cluster.directory = self.authority.unwrap_or(file::parent(&self.file.path)).to_owned();
            Ok(cluster)
        };
        let issuer = Issuer {
            charter: self.charter,
            coordinators: self.coordinators,
            authority: authority.as_ref(),
            trusted: &trusted,
            describe: &describe,
        };
        let (mut grants, mut all) = (Vec::new(), Vec::new());
        for newcomer in newcomers {
            let (mut grant, warnings) = Grant::certify(&issuer, &newcomer.request)?;
            if self.is_usable(newcomer, &grant) {
                grant.sign(&newcomer.request, signer)?;
                grants.push((newcomer.fingerprint(), grant));
                all.extend(warnings);
            }
        }
        Ok((grants, all))
    }

    /// An operator who has brought a party's authority needs no certificate from anybody else.
    fn is_usable(&self, newcomer: &Applicant, grant: &Grant) -> bool {
        let certifies_itself = tls::has_pins(&self.charter.statement)
            && newcomer.line.request.authority_pem().is_some();
        grant.is_certified() || self.own_ca || certifies_itself
    }

    /// Creates the members' own authority for a cluster whose hosts are all new.
    fn create_members_authorities(&self, newcomers: &[&Applicant]) -> Result<(), Failure> {
        let Some(directory) = self.authority else { return Ok(()) };
        for cluster in self.file.clusters.iter().filter(|it| it.makes_certificates()) {
            let agents = newcomers.iter().filter_map(|it| it.request.agent());
            let count =
                agents.filter(|it| it.member.cluster.as_ref() == Some(&cluster.name)).count();
            let folder = tls::members::folder(directory, &cluster.name);
            if count == cluster.members.len() && !folder.exists() {
                if tls::has_pins(&self.charter.statement) {
                    self.file.check_one_owner(&cluster.name, &folder)?;
                }
                tls::members::create(&folder, &self.file.network)?;
            }
        }
        Ok(())
    }

    /// Enrols the journals and leaves the grants of those `newcomers` that lack theirs. The charter must
    /// be in force, or be a complete first one. Those that are not `is_proven` get no new certificate,
    /// only a grant that an operator has signed before.
    ///
    /// # Errors
    /// A grant cannot be issued or left, or a journal cannot be enrolled.
    pub async fn deliver(
        &self,
        newcomers: &[&Applicant],
        is_proven: impl Fn(&Applicant) -> bool,
    ) -> Result<Delivered, Failure> {
        let mut due = Vec::new();
        for newcomer in newcomers {
            if !Box::pin(self.has_grant(newcomer)).await? {
                due.push(*newcomer);
            }
        }
        // A host that closes its door hands on the grants that it holds, so its own comes last.
        due.sort_by_key(|it| it.door.is_some());
        if due.is_empty() {
            return Ok(Delivered::default());
        }
        let proven = Vec::from_iter(due.iter().copied().filter(|it| is_proven(it)));
        let ((own, warnings), others) = (self.issue(&proven)?, self.prepared().await?);
        let is_first = self.charter.statement.previous.is_none() && self.session.is_none();
        let offered = if is_first { [others, own] } else { [own, others] }.concat();
        let (mut delivered, mut enrolled) =
            (Delivered { warnings, ..Delivered::default() }, Ok(()));
        for newcomer in due {
            let answers = offered.iter().filter(|(request, _)| *request == newcomer.fingerprint());
            let Some((_, grant)) = answers.min_by_key(|(_, grant)| !grant.is_certified()) else {
                delivered.lacking.push(newcomer.name.clone());
                continue;
            };
            enrolled = enrolled.and(Box::pin(self.enrol(newcomer)).await);
            let bytes = grant.to_bytes();
            match Box::pin(self.leave(newcomer, &bytes)).await? {
                Ok(()) => delivered.granted.push((newcomer.name.clone(), bytes)),
                Err(why) => delivered.warnings.push(format!(
                    "the grant of {} has not arrived: {why}; run `quorate up` there with the \
                     current file, and repeat this command",
                    newcomer.name
                )),
            }
        }
        enrolled.map(|()| delivered)
    }

    /// Has the coordinators accept the journal of a new agent, if a signer is of its party.
    ///
    /// # Errors
    /// They refuse the act, or do not answer.
    pub async fn enrol(&self, newcomer: &Applicant) -> Result<(), Failure> {
        let charter = &self.charter.statement;
        let is_own = |it: &&Signer| {
            admission::may_grant(charter, it.vkey())
                && charter.party_of(it.name()) == newcomer.party
        };
        // The first charter's agents have no predecessors.
        let session = self.session.filter(|_| charter.previous.is_some());
        let Some((session, signer)) = session.zip(self.signers.iter().find(is_own)) else {
            return Ok(());
        };
        admission::enrol(session, charter, &newcomer.request, signer).await.map_err(
            |mut failure| {
                let step = newcomer.request.enrolment(charter).unwrap_or_default();
                let first =
                    failure.help.take().map(|help| format!("{help}; then ")).unwrap_or_default();
                failure.help(format!("{first}enrol the journal of {}: {step}", newcomer.name))
            },
        )
    }

    /// Returns whether a grant that `newcomer` would take awaits it.
    async fn has_grant(&self, newcomer: &Applicant) -> Result<bool, Failure> {
        let topic = grant_topic(&newcomer.line.ticket);
        let found = match (self.out, &newcomer.door) {
            (Some(out), _) => {
                let path = grant_file(self.file, out, &newcomer.name, newcomer.is_operator());
                Vec::from_iter(files::read_bytes(&path).ok())
            }
            (None, Some(door)) => {
                let door = Doors::find(&self.file.network, [door.clone()]).await;
                if door.is_empty() && self.session.is_none() {
                    // Another founder was faster.
                    return Ok(true);
                }
                door.read(&topic).await.into_iter().map(|letter| letter.body).collect()
            }
            (None, None) => self.post().await.fetch(&topic).await?,
        };
        let trust = self.file.trust(newcomer.party.as_ref());
        let mut taken = found.iter().filter_map(|bytes| trust.admit(bytes, &newcomer.request).ok());
        Ok(taken.any(|admission| self.is_usable(newcomer, &admission.grant)))
    }

    /// Returns why nobody has kept the grant, if that is so. The other newcomers still get theirs.
    async fn leave(
        &self,
        newcomer: &Applicant,
        grant: &[u8],
    ) -> Result<Result<(), String>, Failure> {
        if let Some(out) = self.out {
            let path = grant_file(self.file, out, &newcomer.name, newcomer.is_operator());
            file::replace(&path, grant, Replace::DURABLE)
                .map_err(|why| Failure::file(&path, why))?;
        }
        let (topic, mut posts) = (grant_topic(&newcomer.line.ticket), Vec::new());
        if let Some((door, signer)) = newcomer.door.as_ref().zip(self.signers.first()) {
            let door = Doors::find(&self.file.network, [door.clone()]).await;
            posts.push(door.post(signer, &topic, grant).await.map(drop));
        }
        // A waiting host also asks the coordinators, which helps if its file lacks the signer.
        if self.session.is_some() || newcomer.door.is_none() && !self.doors.is_empty() {
            posts.push(self.post().await.post(&topic, grant).await);
        }
        if self.out.is_some() || posts.iter().any(Result::is_ok) {
            return Ok(Ok(()));
        }
        let failure = posts.into_iter().find_map(Result::err);
        Ok(Err(failure.map_or("no door answers".to_owned(), |it| it.to_string())))
    }
}
