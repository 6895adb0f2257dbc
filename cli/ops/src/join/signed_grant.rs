//! A grant with an operator's signature, which a new host can take from anybody.
//!
//! The host's command pins the deployment's operators. Enough of them must have signed the charter
//! that lists the host's keys, and one of them the grant. That charter also pins the grant's commands.

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, KeyName};
use quorate_attest::key::VerifierKey;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::{Statement, TextError, TextReader, TextWriter};
use quorate_client::authorities::has_enough_signers;

use super::grant::{Envelope, Grant};
use super::request::Request;
use crate::failure::{Failure, chain};
use crate::signing::Signer;

/// Returns the digest that names a deployment to a new host. Amendments for hosts do not change it.
pub(crate) fn pin(charter: &Charter) -> Digest {
    let mut writer = TextWriter::start("quorate-join-pin/v1");
    writer.line("origin", &charter.origin);
    for line in &charter.operator {
        writer.line("operator", &line.key);
        if let Some(party) = charter.party_of(line.key.name()) {
            writer.line("party", party);
        }
        if charter.only_votes(line.key.name()) {
            writer.line("rights", "vote");
        }
    }
    // The charter that a host receives must not choose how many signatures it needs.
    for line in charter.text().lines().filter_map(|it| it.strip_prefix("class * charter ")) {
        writer.line("policy", line);
    }
    Digest::of(writer.finish().as_bytes())
}

/// The fingerprints of a request and of the grant that answers it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Approval {
    request: Digest,
    grant: Digest,
}

impl Approval {
    fn of(request: &Request, grant: &Grant) -> Self {
        Self { request: request.fingerprint(), grant: grant.fingerprint() }
    }
}

impl Statement for Approval {
    const FIRST_LINE: &'static str = "quorate-grant-approval/v1";

    fn write(&self, writer: &mut TextWriter) {
        writer.line("request", self.request).line("grant", self.grant);
    }

    fn read(reader: &mut TextReader<'_>) -> Result<Self, TextError> {
        Ok(Self { request: reader.value("request")?, grant: reader.value("grant")? })
    }
}

/// Returns whether a host would accept the signature of `key` on a grant under `charter`.
pub fn may_grant(charter: &Charter, key: &VerifierKey) -> bool {
    charter.operator.iter().any(|line| line.key == *key) && !charter.only_votes(key.name())
}

impl Grant {
    /// Signs the grant as the answer to `request`.
    pub fn sign(&mut self, request: &Request, signer: &Signer) -> Result<(), Failure> {
        self.approval = Some(approve(self, request, signer)?);
        Ok(())
    }
}

fn approve(grant: &Grant, request: &Request, signer: &Signer) -> Result<String, Failure> {
    let note = signer.sign(Approval::of(request, grant))?.to_bytes();
    Ok(String::from_utf8_lossy(&note).into_owned())
}

/// Signs `grant` as the answer to `request`, for a mailbox.
pub(crate) fn sign(grant: Grant, request: &Request, signer: &Signer) -> Result<Vec<u8>, Failure> {
    let envelope = Envelope::new(approve(&grant, request, signer)?, grant);
    // Strings, lists and maps with string keys always serialise.
    Ok(serde_json::to_vec(&envelope).unwrap_or_default())
}

/// Returns whether `bytes` are a signed grant whose charter pins its files. No signature is verified.
pub(crate) fn is_pinned(bytes: &[u8]) -> bool {
    Envelope::open(bytes).is_ok_and(|grant| grant.is_pinned())
}

/// Returns the operator who has signed `grant`, if enough operators have signed its `charter`.
pub(super) fn signer(grant: &Grant, charter: &Signed<Charter>) -> Result<KeyName, String> {
    if !has_enough_signers(&charter.statement, charter).map_err(|why| chain(&why))? {
        return Err("too few operators have signed its charter".to_owned());
    }
    approval(grant, &charter.statement).map(|(signer, _)| signer)
}

/// Returns the operator who has signed `grant`, and the fingerprint of the request that it answers.
pub(super) fn approval(grant: &Grant, charter: &Charter) -> Result<(KeyName, Digest), String> {
    let note = grant.approval.as_deref().ok_or("it is not signed")?;
    let approval = Signed::<Approval>::parse(note.as_bytes()).map_err(|why| chain(&why))?;
    let signers = approval.verify_strict(Signatures::Verify, |line| {
        charter.operator_of_line(line).filter(|key| !charter.only_votes(key.name()))
    });
    let signer = signers.ok().and_then(|keys| Some(keys.first()?.name().clone()));
    let signer = signer.filter(|_| approval.statement.grant == grant.fingerprint());
    let signer = signer.ok_or("no operator has signed it as it is")?;
    Ok((signer, approval.statement.request))
}

/// A grant whose signatures hold.
pub(crate) struct Verified {
    pub(crate) grant: Grant,
    pub(crate) signer: KeyName,
    charter: Charter,
}

/// Verifies that the operators of `pinned` have answered `request` with `bytes`.
pub(crate) fn verify(bytes: &[u8], request: &Request, pinned: Digest) -> Result<Verified, String> {
    let grant = Envelope::open(bytes)?;
    let signed = Signed::<Charter>::parse(grant.charter.as_bytes()).map_err(|why| chain(&why))?;
    let charter = signed.statement.clone();
    if pin(&charter) != pinned {
        return Err("its deployment or its operators are not those of --pin".to_owned());
    }
    let is_approved = has_enough_signers(&charter, &signed).map_err(|why| chain(&why))?;
    if !is_approved || !request.is_listed_in(&charter) {
        return Err("too few operators have signed a charter with this host's keys".to_owned());
    }
    let (signer, answered) = approval(&grant, &charter)?;
    if answered != request.fingerprint() {
        return Err("no operator has signed it for this request".to_owned());
    }
    Ok(Verified { grant, signer, charter })
}

impl Verified {
    /// Returns the path and the settings of each file.
    pub(crate) fn settings(&self) -> Vec<(String, String)> {
        self.grant.settings(&self.charter)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::files;
    use crate::join::RequestLine;

    fn frozen(name: &str) -> String {
        let folder =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/signed-grant-1");
        files::read_edited(&folder.join(name)).unwrap()
    }

    #[test]
    fn the_frozen_grant_verifies_only_as_it_was_signed() {
        let line: RequestLine = frozen("request.line").parse().unwrap();
        assert_eq!(line.to_string(), frozen("request.line").trim());
        let pinned: Digest = frozen("pin").trim().parse().unwrap();
        let refusal = |pinned: Digest, change: fn(&mut Envelope)| {
            let mut envelope: Envelope =
                serde_json::from_str(&frozen("join.signed-grant")).unwrap();
            change(&mut envelope);
            verify(&serde_json::to_vec(&envelope).unwrap(), &line.request, pinned)
                .err()
                .unwrap_or_default()
        };
        assert_eq!(refusal(pinned, |_| ()), "");
        assert!(refusal(line.ticket, |_| ()).contains("--pin"));
        assert!(
            refusal(pinned, |it| it.grant.roles[1].files.clear())
                .contains("no operator has signed")
        );
        let with_new_digest = refusal(pinned, |it| {
            let before = it.grant.fingerprint().to_string();
            it.grant.authorities.clear();
            it.approval = it.approval.replace(&before, &it.grant.fingerprint().to_string());
        });
        assert!(with_new_digest.contains("no operator has signed"));
        let with_one_signer = refusal(pinned, |it| {
            let end = it.grant.charter.trim_end().rfind('\n').unwrap();
            it.grant.charter.truncate(end + 1);
        });
        assert!(with_one_signer.contains("too few operators"));
    }
}
