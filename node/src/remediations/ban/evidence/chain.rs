//! The checks that all built-in formats share: the signer is the target, on this chain, recently.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures::future::try_join_all;
use quorate_attest::id::{MemberId, Word};
use quorate_attest::proposal::Target;
use quorate_member::host::patience;
use quorate_member::primitive::evidence::{Protocol, Tip};
use quorate_member::probe::json_rpc;
use quorate_member::transport::{Access, AccessInvalid, HttpAddress, redact};
use quorate_platform::file;
use serde::Deserialize;

use super::{EvidenceTable, Offence, invalid};

/// The default of `max_age_blocks`.
const MAX_AGE_BLOCKS: u64 = 10_000;
/// How far evidence may be ahead of the node's newest block: the block under consensus, and one more.
const AHEAD_MAX: u64 = 2;

/// An entry of `validators`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ValidatorLine {
    pub(super) member: String,
    pub(super) key: String,
}

/// The chain that this agent's member runs on.
#[derive(Debug, Clone)]
pub(crate) struct Chain {
    protocol: &'static Protocol,
    rpc: HttpAddress,
    keys: BTreeMap<MemberId, Vec<u8>>,
    max_age: u64,
}

impl Chain {
    pub(crate) fn new(
        protocol: &'static Protocol,
        table: EvidenceTable,
        base: &Path,
    ) -> Result<Self, AccessInvalid> {
        let url =
            table.rpc.ok_or_else(|| invalid("rpc", "", "give the URL of this host's node"))?;
        let rpc =
            HttpAddress::parse(&url, "http").map_err(|why| invalid("rpc", &redact(&url), why))?;
        let access = Access::new(base, table.tls, table.auth)?;
        access.check_tls_used(rpc.server().is_secure())?;
        let mut keys: BTreeMap<MemberId, Vec<u8>> = BTreeMap::new();
        for ValidatorLine { member, key } in table.validators.unwrap_or_default() {
            let refuse = |why: String| invalid("validators", &member, why);
            let name = member.parse::<MemberId>().map_err(|why| refuse(why.to_string()))?;
            // The key is not quoted, in case it is a secret one.
            let key = (protocol.key)(key.trim())
                .map_err(|form| refuse(format!("its key is not {form}")))?;
            if let Some((other, _)) = keys.iter().find(|(_, known)| **known == key) {
                return Err(refuse(format!("{other} has the same key; a key names one member")));
            }
            if keys.insert(name, key).is_some() {
                return Err(refuse("it is listed twice".to_owned()));
            }
        }
        if keys.is_empty() {
            let why = "list each validator as { member = \"NAME\", key = \"PUBLIC KEY\" }";
            return Err(invalid("validators", "[]", why));
        }
        let max_age = table.max_age_blocks.unwrap_or(MAX_AGE_BLOCKS);
        Ok(Self { protocol, rpc: rpc.with(&access), keys, max_age })
    }

    async fn tip(&self) -> Result<Tip, String> {
        let calls = (self.protocol.tip_calls)();
        let asked = calls.iter().map(|(method, params)| json_rpc(&self.rpc, method, params));
        let results = try_join_all(Vec::from_iter(asked)).await.map_err(|why| why.to_string())?;
        (self.protocol.tip)(&results).ok_or_else(|| "it reports no chain id or height".to_owned())
    }

    pub(crate) async fn verify(
        &self,
        target: &Word,
        evidence: &[u8],
        deadline: Duration,
    ) -> Result<Offence, String> {
        let key = match Target::of(target) {
            Target::Member(member) => self.keys.get(&member),
            Target::Key(_) | Target::Decision(_) | Target::Other => None,
        };
        let key = key.ok_or_else(|| format!("evidence.validators has no key for {target}"))?;
        let text = file::decode(evidence);
        let text = text.map_err(|why| format!("the evidence is not text: {why}"))?;
        let tip = patience::timeout(deadline, self.tip()).await;
        let tip = tip.unwrap_or_else(|_| Err("it did not answer in time".to_owned()));
        let Tip { chain, height: tip } =
            tip.map_err(|why| format!("cannot ask the node at evidence.rpc: {why}"))?;
        let height = (self.protocol.conflict)(&text, key, &chain)?;
        if tip.saturating_sub(height) > self.max_age {
            return Err(format!(
                "the evidence is too old: height {height} is more than {} blocks (max_age_blocks) \
                 below {tip}",
                self.max_age
            ));
        }
        if height > tip.saturating_add(AHEAD_MAX) {
            return Err(format!("the evidence is of height {height}, but the chain is at {tip}"));
        }
        // All conflicts at one height are one offence, so a third message does not ban again.
        let detail = format!("{target} double-signed at height {height} of chain {chain}");
        Ok(Offence { id: format!("{chain}/{height}"), detail })
    }
}
