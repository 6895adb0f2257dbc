//! Replicated state that only the rules of version 2 keep.

use std::io::{self, Read, Write};

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::shared::Shared;

use crate::notify::{Drafts, Outbox};

/// The part of the [`State`](crate::State) that version 1 does not have.
///
/// It keeps its default value, and is not stored, while the charter is of version 1.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct V2 {
    pub(crate) former_ages: crate::state::start_time::FormerAgeEnds,
    pub(crate) preflights: crate::state::preflight::Preflights,
    /// Must stay last: it is read to the end of the snapshot.
    pub(crate) sections: Sections,
}

/// Defines [`Sections`] and its encoding from `tag => field: Type` rows in ascending order.
macro_rules! sections {
    ($($tag:literal => $field:ident: $kind:ty,)+) => {
        /// Optional state. Each section is stored as its tag and its value, and only if it differs
        /// from the default, so adding one changes no existing snapshot or state hash. A changed
        /// layout takes a new tag.
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub(crate) struct Sections {
            $(pub(crate) $field: Shared<$kind>,)+
        }

        impl BorshSerialize for Sections {
            fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
                $(if *self.$field != <$kind>::default() {
                    writer.write_all(&[$tag])?;
                    self.$field.serialize(writer)?;
                })+
                Ok(())
            }
        }

        impl BorshDeserialize for Sections {
            fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
                let (mut sections, mut tag) = (Self::default(), [0]);
                while reader.read(&mut tag)? == 1 {
                    match tag[0] {
                        $($tag => sections.$field = Shared::deserialize_reader(reader)?,)+
                        unknown => {
                            let why = format!("unknown section {unknown}; upgrade this coordinator");
                            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
                        }
                    }
                }
                Ok(sections)
            }
        }
    };
}

sections! {
    1 => outbox: Outbox,
    2 => drafts: Drafts,
    3 => recovered: crate::state::bar::Recovered,
    4 => vetoes: crate::state::vetoes::Vetoes,
    5 => times: crate::state::times::Times,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_frozen_section_of_recovered_bars_opens() {
        let frozen = [&[3, 1, 0, 0, 0][..], &[7; 32]].concat();
        let sections: Sections = borsh::from_slice(&frozen).unwrap();
        let ids: Vec<String> = sections.recovered.iter().map(ToString::to_string).collect();
        assert_eq!(ids, [format!("sha256:{}", "07".repeat(32))]);
        assert_eq!(borsh::to_vec(&sections).unwrap(), frozen);
    }

    #[test]
    fn the_frozen_section_of_times_opens() {
        let frozen = include_bytes!("../../../../tests/fixtures/times-1/section");
        let sections: Sections = borsh::from_slice(frozen).unwrap();
        let (cluster, agent) = ("east".parse().unwrap(), "net/agent/n1".parse().unwrap());
        let claimed = sections.times.claims[&(cluster, "7".parse().unwrap(), agent)];
        let paused = Vec::from_iter(sections.times.pauses.values().map(|time| time.get()));
        assert_eq!((claimed.get(), paused), (1_790_000_000_000, vec![1_790_000_000_001]));
        assert_eq!(borsh::to_vec(&sections).unwrap(), frozen);
    }

    #[test]
    fn the_frozen_section_of_pending_vetoes_opens() {
        let frozen = include_bytes!("../../../../tests/fixtures/vetoes-1/section");
        let sections: Sections = borsh::from_slice(frozen).unwrap();
        let proposal = "sha256:852c6b0f8b1c567e2b76b635daf2eaec617ac433bac494d50ce3c55f730f6ce3";
        let vetoes: Vec<_> = sections.vetoes.of(proposal.parse().unwrap()).collect();
        let [(signer, veto)] = vetoes[..] else { panic!("not one veto: {vetoes:?}") };
        assert_eq!(signer.as_str(), "quorate.example/testnet/operator/ana");
        assert_eq!(veto.statement.proposal.to_string(), proposal);
        assert_eq!(borsh::to_vec(&sections).unwrap(), frozen);
    }
}
