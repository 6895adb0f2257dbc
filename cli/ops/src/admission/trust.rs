//! Decides whether a newcomer takes a grant. Anybody can send one, so only the newcomer's own file
//! says who must have signed: a charter that chose its own signers would admit itself.

use std::collections::BTreeSet;

use quorate_attest::charter::Charter;
use quorate_attest::id::{Domain, NetworkName};
use quorate_attest::key::VerifierKey;
use quorate_attest::note::KeyRing;
use quorate_attest::signed::Signed;

use super::draft::listed;
use super::grant::Envelope;
use super::newcomer::Admission;
use super::request::Request;
use super::signed_grant::approval;
use crate::failure::chain;
use crate::tls;

/// The network, operators and party that a newcomer's own file names.
#[derive(Debug, Clone)]
pub struct Trust {
    /// The network.
    pub network: NetworkName,
    /// The key and the party of each operator who may do more than vote.
    pub operators: Vec<(VerifierKey, Option<Domain>)>,
    /// The party of the newcomer itself.
    pub party: Option<Domain>,
    /// The certificate of that party's TLS authority in DER, if the file has it.
    pub authority: Option<Vec<u8>>,
}

impl Trust {
    /// Verifies that `bytes` are these operators' answer to `request`.
    pub(crate) fn admit(&self, bytes: &[u8], request: &Request) -> Result<Admission, String> {
        let grant = Envelope::open(bytes)?;
        let signed = Signed::<Charter>::parse(grant.charter.as_bytes()).map_err(|it| chain(&it))?;
        let charter = &signed.statement;
        if charter.origin.network != self.network {
            return Err(format!("it is for the network {}", charter.origin.network));
        }
        self.check_signers(&signed)?;
        // The charter covers neither the authorities nor the journal.
        let (signer, answered) = approval(&grant, charter)?;
        let signer = charter.operator(&signer).map(|line| &line.key);
        let signer = signer.filter(|key| self.operators.iter().any(|(own, _)| own == *key));
        let signer = signer.ok_or("no operator of this machine's file has signed it")?;
        if answered != request.fingerprint() {
            return Err("it answers another request".to_owned());
        }
        let mut warnings = Vec::new();
        for (role, keys) in request.keys() {
            let key = listed(charter, role, keys.signing.public());
            let key = key.ok_or_else(|| format!("its charter lacks the key of this {role}"))?;
            self.check_party(charter, key)?;
            let is_foreign = charter.party_of(signer.name()) != self.party;
            if charter.agent(key.name()).is_some() && is_foreign && charter.previous.is_some() {
                warnings.extend(request.enrolment(charter).map(|enrol| {
                    format!(
                        "if an earlier agent had this name, your own operator must run `{enrol}`"
                    )
                }));
            }
        }
        let parts = Vec::from_iter(grant.roles.iter().map(|part| part.role.as_str()));
        if !request.keys().map(|(role, _)| role.as_str()).eq(parts) {
            return Err("its roles are not those of the request".to_owned());
        }
        Ok(Admission { charter: signed, grant, bytes: bytes.to_vec(), warnings })
    }

    /// Requires more than half of the operators, and at least two; or the quorum of their parties.
    pub(crate) fn check_signers(&self, charter: &Signed<Charter>) -> Result<(), String> {
        let keys = self.operators.iter().map(|(key, _)| key.clone());
        let ring = KeyRing::new(keys).map_err(|why| chain(&why))?;
        let signers = charter.verify(&ring).unwrap_or_default();
        let parties = |only: &dyn Fn(&VerifierKey) -> bool| {
            let counted = self.operators.iter().filter(|(key, _)| only(key));
            BTreeSet::from_iter(counted.filter_map(|(_, party)| party.as_ref())).len()
        };
        let (unit, signed, all, faults) = match parties(&|_| true) {
            0 => ("operators", signers.len(), self.operators.len(), 0),
            all => ("parties", parties(&|key| signers.contains(&key)), all, (all - 1) / 3),
        };
        let needed = (all.midpoint(faults) + 1).max(2);
        if signed < needed {
            return Err(format!(
                "its charter is signed by {signed} of the {all} {unit} in this machine's file, and \
                 needs {needed}"
            ));
        }
        Ok(())
    }

    /// Refuses a charter that gives `key` to another party, or lets another authority speak for it.
    fn check_party(&self, charter: &Charter, key: &VerifierKey) -> Result<(), String> {
        let (name, given) = (key.name(), charter.party_of(key.name()));
        if given != self.party {
            let words = |party: Option<&Domain>| {
                party.map_or_else(|| "no party".to_owned(), |party| format!("the party {party}"))
            };
            return Err(format!(
                "its charter gives {name} to {}, but this machine's file to {}",
                words(given.as_ref()),
                words(self.party.as_ref())
            ));
        }
        if self.authority.as_ref().is_some_and(|own| !tls::may_issue(charter, own, name)) {
            return Err(format!("its charter pins another TLS authority for {name} than the file"));
        }
        Ok(())
    }
}
