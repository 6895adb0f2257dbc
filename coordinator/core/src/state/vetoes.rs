//! Vetoes that do not bind yet, because too few parties have signed one (rules version 4).

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{KeyName, ProposalId};
use quorate_attest::note::SignatureLine;
use quorate_attest::signed::Signed;
use quorate_attest::vote::Veto;

use crate::state::State;

/// For each open proposal and operator, the first veto with a reason and the [joint](Veto::joint) one.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Vetoes {
    /// The flag is set for the joint text. Each note has one line.
    #[borsh(deserialize_with = "crate::encoding::read_map")]
    by: BTreeMap<(ProposalId, KeyName, bool), Signed<Veto>>,
}

impl Vetoes {
    /// Keeps one signature, and returns whether it is new.
    pub(crate) fn keep(&mut self, veto: &Veto, signer: KeyName, line: &SignatureLine) -> bool {
        let (key, before) = ((veto.proposal, signer, *veto == veto.joint()), self.by.len());
        self.by.entry(key).or_insert_with(|| Signed::new(veto.clone(), vec![line.clone()]));
        self.by.len() > before
    }

    /// Lists the vetoes of `proposal`, ordered by signer.
    pub(crate) fn of(
        &self,
        proposal: ProposalId,
    ) -> impl Iterator<Item = (&KeyName, &Signed<Veto>)> {
        let own = self.by.iter().filter(move |((of, ..), _)| *of == proposal);
        own.map(|((_, signer, _), veto)| (signer, veto))
    }
}

impl State {
    /// Lists the vetoes of an open proposal that do not bind yet, each with its signer.
    pub fn pending_vetoes(&self, proposal: ProposalId) -> impl Iterator<Item = (&KeyName, &Veto)> {
        self.v2.sections.vetoes.of(proposal).map(|(signer, veto)| (signer, &veto.statement))
    }

    /// Drops the vetoes of proposals that have ended.
    pub(crate) fn forget_vetoes(&mut self) {
        let (vetoes, open) = (&mut self.v2.sections.vetoes, &self.open);
        if vetoes.by.keys().any(|(proposal, ..)| !open.contains_key(proposal)) {
            vetoes.by.retain(|(proposal, ..), _| open.contains_key(proposal));
        }
    }
}
