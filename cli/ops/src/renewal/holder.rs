//! The side of a certificate's holder: installs what was issued, and leaves the next request.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::key::NoteSigner;
use quorate_attest::shell;
use quorate_attest::signed::Signed;
use quorate_client::authorities::Authorities;
use quorate_platform::identity::{Identity, Role};
use quorate_platform::tls::{TlsMaterial, parse_certificates, provider};
use quorate_platform::{file, key_file, pace};
use quorate_proto::client::{Client, ClientOptions, Endpoint, RENEWAL_TOPIC, Transport};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};

use super::request::{StandingRequest, short};
use super::{Renewal, is_due, issuer, left, ticket};
use crate::failure::{Failure, chain};
use crate::mailbox::gather;
use crate::session::Context;
use crate::signing::Signer;
use crate::tls::{self, Authority, CertificateInfo};

const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Quorate backdates its certificates by this time, and another authority may not.
const BACKDATED: Duration = Duration::from_hours(1);
/// The marker beside a daemon's settings, so that an interrupted run still ends in a reload.
const RELOAD_DUE: &str = "reload-due";

/// An identity directory, and the coordinators that its owner knows.
struct Holder<'a> {
    folder: &'a Path,
    endpoints: &'a [Endpoint],
    charter: Option<&'a Path>,
    /// The file that exists from before a change until a daemon has reloaded.
    marker: Option<PathBuf>,
}

impl Renewal<'_> {
    /// Renews the certificate of the daemon with the settings `config`. Returns whether that daemon must
    /// reload. Files with other names than `tls.pem`, `tls.key` and `ca.pem` are left to their own tool.
    ///
    /// # Errors
    /// Its files are unusable, or the file's authorities lack the issuer of its certificate.
    pub async fn host(&mut self, role: Role, config: &Path) -> Result<bool, Failure> {
        let unusable = |error: &dyn std::error::Error| Failure::file(config, chain(error));
        let (files, key, charter, endpoints) = if role == Role::Coordinator {
            let own = quorate_coordinator::Config::load(config).map_err(|it| unusable(&it))?;
            let endpoints = own.clients.into_iter().map(|(id, address)| Endpoint { id, address });
            let files = [own.tls.certificate, own.tls.key, own.tls.ca];
            (files, own.cosign_key, own.charter, Vec::from_iter(endpoints))
        } else {
            let own = quorate_node::Config::load(config).map_err(|it| unusable(&it))?;
            let all = own.endpoints.into_iter();
            let endpoints = all.map(|it| Endpoint { id: it.id, address: it.address });
            let files = [own.tls.certificate, own.tls.key, own.tls.ca];
            (files, own.vote_key, own.charter, Vec::from_iter(endpoints))
        };
        let [certificate, ..] = &files;
        let folder = file::parent(certificate);
        if files != [tls::CERTIFICATE, tls::KEY, tls::AUTHORITIES].map(|name| folder.join(name))
            || !certificate.exists()
        {
            return Ok(false);
        }
        let (marker, before) = (config.with_file_name(RELOAD_DUE), self.changes.len());
        let (endpoints, charter) = (&endpoints[..], Some(charter.as_path()));
        let was_interrupted = marker.exists();
        let holder = Holder { folder, endpoints, charter, marker: Some(marker) };
        let is_reachable = self.take(&holder).await?;
        let must_reload = was_interrupted || self.changes.len() > before;
        if is_reachable && let Some((client, request)) = self.next_request(&holder)? {
            let signer = NoteSigner::new(holder.own()?.1.key_name(), key_file::load(&key)?);
            self.post(&holder, &client, &signer.signed(request)).await?;
        }
        self.warn_if_due(
            &holder,
            "`quorate apply` where the authority is, then `quorate up` here",
        )?;
        Ok(must_reload)
    }

    /// Notes that the daemon of `config` has reloaded after [`Self::host`], or does not run.
    ///
    /// # Errors
    /// Its folder is not writable.
    pub fn has_reloaded(&self, config: &Path) -> Result<(), Failure> {
        let marker = config.with_file_name(RELOAD_DUE);
        if self.is_dry_run || !marker.exists() {
            return Ok(());
        }
        std::fs::remove_file(&marker).map_err(|why| Failure::file(&marker, why))
    }

    /// Renews the certificate of the operator of `context`. It needs no session, which an expired
    /// certificate could not open. With its `authority`, she replaces such a certificate by herself.
    ///
    /// # Errors
    /// As [`Self::host`], or her key among `signers` refuses.
    pub async fn operator(
        &mut self,
        context: &Context,
        signers: &[Signer],
        authority: Option<&Authority>,
    ) -> Result<(), Failure> {
        let folder = context.identity.as_deref().filter(|it| it.join(tls::CERTIFICATE).exists());
        let Some(folder) = folder else { return Ok(()) };
        let (endpoints, charter) = (&context.endpoints[..], context.charter.as_deref());
        let holder = Holder { folder, endpoints, charter, marker: None };
        let (der, identity, own) = holder.own()?;
        let authority = authority.filter(|it| tls::has_issued(&[it.certificate().clone()], &der));
        if let Some(authority) = authority.filter(|_| left(&own).is_zero()) {
            if !self.is_dry_run {
                tls::renew(folder, authority, (None, &[], false), issuer::validity(authority)?)?;
            }
            self.changes.push(format!("renew the certificate of {}", short(&identity.key_name())));
        }
        if self.take(&holder).await?
            && let Some(signer) = signers.iter().find(|it| *it.name() == identity.key_name())
            && let Some((client, request)) = self.next_request(&holder)?
            && holder.lacks(&client, &request, signer).await
        {
            self.post(&holder, &client, &signer.sign(request)?).await?;
        }
        if authority.is_none() {
            self.warn_if_due(&holder, "`quorate apply` where the authority is, then again here")?;
        }
        Ok(())
    }

    /// Installs a newer certificate, and then the file's authorities, which may have dropped the old
    /// one's issuer. Returns whether a coordinator has answered, or may now be trusted.
    async fn take(&mut self, holder: &Holder<'_>) -> Result<bool, Failure> {
        let name = holder.own()?.1.key_name();
        let issued = holder.fetch().await?;
        let newest = holder.newest(issued.iter().flatten())?;
        if let Some(certificate) = newest {
            if !self.is_dry_run {
                holder.mark()?;
                tls::install(holder.folder, &tls::certificate_pem(certificate), None)?;
            }
            self.changes.push(format!("install the new certificate of {}", short(&name)));
        }
        let Some(authorities) = self.authorities else { return Ok(issued.is_some()) };
        if tls::parse_authorities(authorities)? == holder.roots()? {
            return Ok(issued.is_some());
        }
        if !self.is_dry_run || newest.is_none() {
            tls::check_trust(holder.folder, authorities)?;
        }
        if !self.is_dry_run {
            holder.mark()?;
            tls::trust(holder.folder, authorities)?;
        }
        self.changes.push(format!("let {} trust exactly the file's authorities", short(&name)));
        Ok(true)
    }

    /// Returns the request to leave and the client for it, unless coordinators would refuse that client.
    fn next_request(
        &self,
        holder: &Holder<'_>,
    ) -> Result<Option<(Client, StandingRequest)>, Failure> {
        let (certificate, _, own) = holder.own()?;
        let is_possible = !self.is_dry_run && !left(&own).is_zero();
        let Some(request) = holder.request().filter(|_| is_possible) else { return Ok(None) };
        let request = StandingRequest {
            request: request.pem().to_owned(),
            certificate,
            trusted: tls::key_digests(&holder.folder.join(tls::AUTHORITIES))?,
        };
        Ok(Some((holder.client()?, request)))
    }

    async fn post(
        &mut self,
        holder: &Holder<'_>,
        client: &Client,
        request: &Signed<StandingRequest>,
    ) -> Result<(), Failure> {
        let post = |id| {
            let (client, body) = (client.clone(), request.to_bytes());
            async move { client.post_letter(id, RENEWAL_TOPIC, body).await }
        };
        let posted = gather(holder.ids(), post).await;
        if let Some(refusal) = posted.refusals.values().next().filter(|_| posted.answers.is_empty())
        {
            let name = holder.own()?.1.key_name();
            let (name, why) = (short(&name), &refusal.message);
            self.warnings.push(format!("no coordinator keeps the next request of {name}: {why}"));
        }
        Ok(())
    }

    /// Writes `tls.csr` for a certificate that is due, so that any authority can answer it as a file.
    fn warn_if_due(&mut self, holder: &Holder<'_>, commands: &str) -> Result<(), Failure> {
        let ((_, identity, own), path) = (holder.own()?, holder.folder.join(tls::REQUEST));
        if !is_due(&own) {
            return Ok(());
        }
        if !path.exists() && holder.request().is_some() {
            if !self.is_dry_run {
                tls::request(holder.folder, None, &[], false)?;
            }
            self.changes.push(format!("write {}", path.display()));
        }
        self.warnings.push(format!(
            "the certificate of {} is valid until {}. Run {commands}. With an authority of your own, \
             or if the coordinators' certificates have expired, have {} signed and run `{}`",
            short(&identity.key_name()),
            humantime::format_rfc3339_seconds(own.not_after),
            path.display(),
            shell::quorate("tls install").argument(holder.folder.display()).argument("FILE"),
        ));
        Ok(())
    }
}

impl Holder<'_> {
    /// Reads the installed certificate.
    fn own(&self) -> Result<(CertificateDer<'static>, Identity, CertificateInfo), Failure> {
        let path = self.folder.join(tls::CERTIFICATE);
        let found = tls::read(&path)?.into_iter().next().and_then(|der| {
            let own = CertificateInfo::of(&der).ok()?;
            Some((der, own.identity.clone()?, own))
        });
        found.ok_or_else(|| Failure::file(&path, "names no Quorate identity"))
    }

    fn mark(&self) -> Result<(), Failure> {
        let Some(marker) = &self.marker else { return Ok(()) };
        file::replace(marker, b"", file::Replace::DURABLE).map_err(|why| Failure::file(marker, why))
    }

    fn roots(&self) -> Result<Vec<CertificateDer<'static>>, Failure> {
        tls::read(&self.folder.join(tls::AUTHORITIES))
    }

    /// Returns a request for its key, unless another tool has made a key or names that Quorate would not.
    fn request(&self) -> Option<tls::Request> {
        let has_key = self.folder.join(tls::KEY).exists();
        has_key.then(|| tls::prepare_request(self.folder, None, &[], false).ok()).flatten()
    }

    fn ids(&self) -> Vec<u64> {
        self.endpoints.iter().map(|it| it.id).collect()
    }

    fn connect(&self, transport: &Transport) -> Result<Client, Failure> {
        let client = Client::new(self.endpoints.to_vec(), transport, ClientOptions::default());
        Ok(client
            .map_err(|it| Failure::config(chain(&it)))?
            .with_deadline(pace::extend(ANSWER_WITHIN)))
    }

    /// Returns a client that shows the installed certificate.
    fn client(&self) -> Result<Client, Failure> {
        let [certificate, key, roots] =
            [tls::CERTIFICATE, tls::KEY, tls::AUTHORITIES].map(|name| self.folder.join(name));
        let unusable = |error| Failure::config(chain(&error));
        let mut material = TlsMaterial::load(&certificate, &key, &roots).map_err(unusable)?;
        if let Some(charter) = self.charter {
            material = Authorities::new((material, charter.to_owned())).material;
        }
        self.connect(&Transport::tls(&material).map_err(unusable)?)
    }

    /// Returns the certificates in the letters of the trusted authorities; `None` if nobody answers.
    async fn fetch(&self) -> Result<Option<Vec<CertificateDer<'static>>>, Failure> {
        let (roots, mut store) = (self.roots()?, RootCertStore::empty());
        let tickets = Vec::from_iter(roots.iter().map(ticket));
        store.add_parsable_certificates(roots);
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| Failure::config(chain(&error)))?
            .with_root_certificates(store)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let network = self.own()?.1.network().clone();
        let client = self.connect(&Transport::Tls { config: Arc::new(config), network })?;
        let fetch = |id| {
            let (client, tickets) = (client.clone(), tickets.clone());
            async move {
                let mut all = Vec::new();
                for ticket in tickets {
                    let letter = client.fetch_grant(id, ticket).await?.unwrap_or_default();
                    all.extend(parse_certificates(&letter, Path::new("")).unwrap_or_default());
                }
                Ok(all)
            }
        };
        let answers = gather(self.ids(), fetch).await.answers;
        Ok((!answers.is_empty()).then(|| answers.into_values().flatten().collect()))
    }

    /// Returns the newest of `issued` that can replace the installed certificate.
    fn newest<'c>(
        &self,
        issued: impl Iterator<Item = &'c CertificateDer<'static>>,
    ) -> Result<Option<&'c CertificateDer<'static>>, Failure> {
        let ((present, identity, own), roots) = (self.own()?, self.roots()?);
        let Some(request) = self.request() else { return Ok(None) };
        let usable = issued.filter_map(|der| {
            let new = CertificateInfo::of(der).ok()?;
            let slack = if new.issuer == own.issuer { Duration::ZERO } else { BACKDATED };
            let is_newer = new.not_before + slack >= own.not_before;
            let is_own = new.identity.as_ref() == Some(&identity) && request.has_key_of(der);
            let is_valid = is_own && !left(&new).is_zero() && tls::has_issued(&roots, der);
            (is_newer && is_valid).then_some((new.not_before, new.fingerprint, der))
        });
        let newest = usable.max_by_key(|(start, fingerprint, _)| (*start, *fingerprint));
        Ok(newest.map(|(.., der)| der).filter(|der| **der != present))
    }

    /// Returns whether a mailbox lacks the operator's `request`. Her key may ask her before it signs.
    async fn lacks(&self, client: &Client, request: &StandingRequest, signer: &Signer) -> bool {
        let read = |id| {
            let client = client.clone();
            async move { client.read_letters(id, RENEWAL_TOPIC).await }
        };
        gather(self.ids(), read).await.answers.values().any(|letters| {
            let own = letters.iter().filter(|it| it.author == signer.name().as_str());
            !own.filter_map(|it| StandingRequest::verified(&it.body, signer.vkey()))
                .any(|kept| kept.is_like(request))
        })
    }
}
