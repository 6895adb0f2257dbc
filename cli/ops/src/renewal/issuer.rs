//! The authority's side: answers the standing requests that are due.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, KeyName};
use quorate_platform::identity::Identity;
use quorate_platform::tls::{authority_digest, parse_certificates};
use quorate_proto::client::{RENEWAL_TOPIC, grant_topic};
use quorate_proto::pb::v1::Letter;
use rustls::pki_types::CertificateDer;

use super::request::{StandingRequest, short};
use super::{Renewal, is_due, left, ticket};
use crate::clock::timestamp_ms;
use crate::deployment::HostPort;
use crate::failure::{Failure, chain};
use crate::mailbox::Mailboxes;
use crate::session::Session;
use crate::signing::Signer;
use crate::tls::{self, Authority, CertificateInfo};

/// A certificate ends at least this long before its authority.
const MARGIN: Duration = Duration::from_hours(1);

/// Returns the validity of a certificate that `authority` issues now.
pub(super) fn validity(authority: &Authority) -> Result<Duration, Failure> {
    let own = CertificateInfo::of(authority.certificate());
    let left = left(&own.map_err(|error| Failure::config(chain(&error)))?).saturating_sub(MARGIN);
    if left.is_zero() {
        return Err(Failure::config("the TLS authority has expired").help(tls::REPLACE_AUTHORITY));
    }
    Ok(left.min(tls::VALIDITY_DEFAULT))
}

/// The rules by which one authority answers.
struct Issuer<'a> {
    charter: &'a Charter,
    authority: &'a Authority,
    /// The digest of its key.
    digest: Digest,
    validity: Duration,
    /// The authorities whose certificates pass their host names on.
    roots: Vec<CertificateDer<'static>>,
}

impl Renewal<'_> {
    /// Issues the certificates that are due for the keys of the verified `charter`, and installs the
    /// caller's own.
    ///
    /// # Errors
    /// The authority is unusable, or a mailbox that has answered refuses the letter.
    pub async fn issue(
        &mut self,
        session: &Session,
        signers: &[Signer],
        charter: &Charter,
        authority: &Authority,
    ) -> Result<(), Failure> {
        let mailboxes = Mailboxes::find(session).await;
        if mailboxes.hosts.is_empty() {
            self.warnings.push("no mailbox answers, so no certificate is renewed".to_owned());
            return Ok(());
        }
        let own = authority.certificate();
        let trusted = session.context.identity.iter().map(|it| it.join(tls::AUTHORITIES));
        let roots = trusted.flat_map(|path| tls::read(&path).unwrap_or_default());
        let issuer = Issuer {
            charter,
            authority,
            digest: authority_digest(own).map_err(|error| Failure::config(chain(&error)))?,
            validity: validity(authority)?,
            roots: roots.chain([own.clone()]).collect(),
        };
        let topic = grant_topic(&Digest::of(&ticket(own)));
        let (requests, posted) =
            (mailboxes.read(RENEWAL_TOPIC).await?, mailboxes.read(&topic).await?);
        let caller = session.identity.as_ref().map(Identity::key_name);
        let letter = self.answer(&issuer, caller.as_ref(), &requests, &posted)?;
        let copies = posted.iter().filter(|it| it.body == letter.as_bytes());
        let copies = copies
            .filter(|it| caller.as_ref().is_some_and(|own| it.author == own.as_str()))
            .count();
        if !self.is_dry_run && !letter.is_empty() && copies < mailboxes.hosts.len() {
            mailboxes.post(&topic, letter.as_bytes()).await?;
            self.operator(&session.context, signers, Some(authority)).await?;
        }
        Ok(())
    }

    /// Returns the authority's letter. It keeps the `posted` certificates that still answer a request.
    fn answer(
        &mut self,
        issuer: &Issuer<'_>,
        caller: Option<&KeyName>,
        requests: &[Letter],
        posted: &[Letter],
    ) -> Result<String, Failure> {
        let parse = |it: &Letter| parse_certificates(&it.body, Path::new("")).unwrap_or_default();
        let posted = Vec::from_iter(posted.iter().flat_map(parse));
        let requests = issuer.requests(requests);
        let takes_over = self.takes_over(issuer, &requests)?;
        let (mut letter, mut waiting, mut silent) = (String::new(), Vec::new(), Vec::new());
        for (name, standing) in &requests {
            if !tls::may_issue(issuer.charter, issuer.authority.certificate(), name) {
                continue;
            }
            let Some((standing, request)) =
                standing.as_ref().and_then(|it| Some((it, issuer.request(name, it)?)))
            else {
                silent.push(short(name));
                continue;
            };
            let is_wanted = if issuer.has_issued(&standing.certificate) {
                !issuer.satisfies(&standing.certificate, &request)
            } else {
                takes_over && standing.trusted.contains(&issuer.digest)
            };
            if !is_wanted {
                continue;
            }
            let start =
                |der: &CertificateDer<'_>| CertificateInfo::of(der).ok().map(|it| it.not_before);
            let mut newer = posted.iter().filter(|it| start(it) >= start(&standing.certificate));
            if let Some(kept) = newer.find(|it| issuer.satisfies(it, &request)) {
                letter += &tls::certificate_pem(kept);
            } else {
                letter += &tls::issue(issuer.authority, &request, issuer.validity)?;
                self.changes.push(format!("issue a certificate for {}", short(name)));
            }
            waiting.extend((Some(*name) != caller).then(|| short(name)));
        }
        let next = "run `quorate up` on a host, and `quorate apply` as an operator";
        for (names, what) in
            [(waiting, "install the new certificate"), (silent, "allow the next renewal")]
        {
            if !names.is_empty() {
                self.warnings.push(format!("to {what} of {}, {next}", names.join(", ")));
            }
        }
        if issuer.validity < tls::VALIDITY_DEFAULT {
            let next = tls::REPLACE_AUTHORITY;
            self.warnings.push(format!("the TLS authority expires within a year; {next}"));
        }
        Ok(letter)
    }

    /// Returns whether the authority replaces the certificates of others: it is the file's last, and every
    /// daemon trusts it. One that does not would lose its peers.
    fn takes_over(
        &mut self,
        issuer: &Issuer<'_>,
        requests: &BTreeMap<&KeyName, Option<StandingRequest>>,
    ) -> Result<bool, Failure> {
        let listed = self.authorities.map(tls::parse_authorities).transpose()?.unwrap_or_default();
        let is_needed = requests.values().flatten().any(|it| !issuer.has_issued(&it.certificate));
        if listed.last() != Some(issuer.authority.certificate())
            || tls::has_pins(issuer.charter)
            || !is_needed
        {
            return Ok(false);
        }
        let behind = requests.iter().filter(|(name, request)| {
            issuer.charter.operator(name).is_none()
                && request.as_ref().is_none_or(|it| !it.trusted.contains(&issuer.digest))
        });
        let behind = Vec::from_iter(behind.map(|(name, _)| short(name)));
        if !behind.is_empty() {
            self.warnings.push(format!(
                "the new authority issues nothing until {} trust it; run `quorate up` there with \
                 this file, or remove a lost host from it",
                behind.join(", ")
            ));
        }
        Ok(behind.is_empty())
    }
}

impl<'a> Issuer<'a> {
    /// Returns the newest request that each key of the charter has signed.
    fn requests(&self, letters: &[Letter]) -> BTreeMap<&'a KeyName, Option<StandingRequest>> {
        let mut letters = Vec::from_iter(letters);
        letters.sort_by_key(|it| std::cmp::Reverse(timestamp_ms(it.post_time.as_ref())));
        let all = self.charter.keys().map(|key| {
            let mut own = letters.iter().filter(|it| it.author == key.name().as_str());
            (key.name(), own.find_map(|it| StandingRequest::verified(&it.body, key)))
        });
        all.collect()
    }

    /// Returns the request for the holder's key, with the names that the issuer chooses.
    fn request(&self, name: &KeyName, standing: &StandingRequest) -> Option<tls::Request> {
        let (role, id) = short(name).split_once('/')?;
        let network = self.charter.origin.network.clone();
        let identity = Identity::new(network, role.parse().ok()?, id).ok()?;
        let present = CertificateInfo::of(&standing.certificate).ok().filter(|it| {
            it.identity.as_ref() == Some(&identity)
                && tls::has_issued(&self.roots, &standing.certificate)
        });
        let mut hosts = present.map(|it| it.hosts).unwrap_or_default();
        let address =
            identity.node_id().and_then(|id| self.charter.coordinator_addresses().remove(&id));
        hosts.extend(address.and_then(|it| it.client.parse::<HostPort>().ok()).map(|it| it.host));
        tls::parse_request(&standing.request).ok()?.renamed(identity, &hosts).ok()
    }

    fn has_issued(&self, certificate: &CertificateDer<'_>) -> bool {
        tls::has_issued(std::slice::from_ref(self.authority.certificate()), certificate)
    }

    /// Returns whether `certificate` is this authority's answer to `request`, and a new one is not due or
    /// would last no longer.
    fn satisfies(&self, certificate: &CertificateDer<'_>, request: &tls::Request) -> bool {
        request.has_key_of(certificate)
            && CertificateInfo::of(certificate).is_ok_and(|it| {
                it.identity.as_ref() == Some(request.identity())
                    && request.hosts().iter().all(|host| it.hosts.contains(host))
                    && (!is_due(&it) || left(&it) + MARGIN >= self.validity)
            })
            && self.has_issued(certificate)
    }
}
