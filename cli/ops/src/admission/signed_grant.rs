//! A grant with an operator's signature, which a new host can take from anybody.

use quorate_attest::charter::Charter;
use quorate_attest::id::{Digest, KeyName};
use quorate_attest::key::VerifierKey;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::{Statement, TextError, TextReader, TextWriter};

use super::grant::Grant;
use super::request::Request;
use crate::failure::{Failure, chain};
use crate::signing::Signer;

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
        let note = signer.sign(Approval::of(request, self))?.to_bytes();
        self.approval = Some(String::from_utf8_lossy(&note).into_owned());
        Ok(())
    }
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

#[cfg(test)]
mod tests {
    use std::path::Path;

    use quorate_attest::charter::RuleLine;
    use quorate_attest::operator_statement::Scope;

    use super::*;
    use crate::admission::grant::Envelope;
    use crate::admission::{RequestLine, Trust};
    use crate::files;

    fn frozen(name: &str) -> String {
        let folder =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/signed-grant-1");
        files::read_edited(&folder.join(name)).unwrap()
    }

    #[test]
    fn a_charter_with_the_frozen_pins_of_commands_still_verifies() {
        let mut world = quorate_world::World::new();
        let (mut next, pins) = (world.next_charter(), frozen("../pins-1/rules"));
        for line in pins.lines() {
            let [_, _, rule, value] = Vec::from_iter(line.split(' '))[..] else { panic!("{line}") };
            let (rule, value) = (rule.parse().unwrap(), value.parse().unwrap());
            next.rule.push(RuleLine { scope: Scope::All, rule, value });
        }
        next.rule.sort_by_cached_key(ToString::to_string);
        let operators = ["ana", "ben"].map(|id| quorate_world::note_signer("operator", id));
        world.enact(Charter::parse(&next.text()).unwrap(), &operators);
        assert!(pins.lines().all(|line| world.history.charter().text().contains(line)));
    }

    #[test]
    fn the_frozen_grant_verifies_only_as_it_was_signed() {
        let line: RequestLine = frozen("request.line").parse().unwrap();
        assert_eq!(line.to_string(), frozen("request.line").trim());
        let grant = Envelope::open(frozen("join.signed-grant").as_bytes()).unwrap();
        let charter = Signed::<Charter>::parse(grant.charter.as_bytes()).unwrap().statement;
        let operators = charter.operator.iter().map(|line| (line.key.clone(), None)).collect();
        let trust =
            Trust { network: charter.origin.network, operators, party: None, authority: None };
        let refusal = |change: fn(&mut Envelope)| {
            let mut envelope: Envelope =
                serde_json::from_str(&frozen("join.signed-grant")).unwrap();
            change(&mut envelope);
            trust
                .admit(&serde_json::to_vec(&envelope).unwrap(), &line.request)
                .err()
                .unwrap_or_default()
        };
        assert_eq!(refusal(|_| ()), "");
        assert!(refusal(|it| it.grant.roles[1].files.clear()).contains("no operator has signed"));
        let with_new_digest = refusal(|it| {
            let before = it.grant.fingerprint().to_string();
            it.grant.authorities.clear();
            it.approval = it.approval.replace(&before, &it.grant.fingerprint().to_string());
        });
        assert!(with_new_digest.contains("no operator has signed"));
        let with_one_signer = refusal(|it| {
            let end = it.grant.charter.trim_end().rfind('\n').unwrap();
            it.grant.charter.truncate(end + 1);
        });
        assert!(with_one_signer.contains("is signed by 1 of"));
    }
}
