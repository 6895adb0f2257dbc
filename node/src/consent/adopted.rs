//! The file `consent.operators` in the agent's data directory, which keeps the adopted operators
//! across restarts and amendments.

use quorate_attest::key::VerifierKey;
use quorate_platform::state_file::{Body, Format, Header, Refuse};

pub(crate) const ADOPTED_OPERATORS: Format<Vec<VerifierKey>, Refuse> = Format::new(
    "consent.operators",
    Header::Checked("quorate-consent-operators", 2..=2),
    Body::Text(
        |keys| keys.iter().map(|key| format!("{key}\n")).collect(),
        |text| text.lines().map(|line| line.parse().ok()).collect(),
    ),
    "list this host's operators in consent.operators of the agent's configuration, and delete the file",
);

#[cfg(test)]
mod tests {
    use quorate_world::state_file::{assert_frozen, assert_upgrades};

    use super::*;

    #[test]
    fn the_frozen_files_open() {
        let frozen = include_bytes!("../../tests/fixtures/state-files/consent-operators-v2");
        let keys = assert_frozen(&ADOPTED_OPERATORS, frozen);
        let names = Vec::from_iter(keys.iter().map(|key| key.name().as_str()));
        assert_eq!(names, ["example.org/prod/operator/org1", "example.org/prod/operator/org2"]);
        let released = include_bytes!("../../tests/fixtures/consent-operators-v1");
        assert_upgrades(&ADOPTED_OPERATORS, released, frozen);
        assert!(ADOPTED_OPERATORS.decode(&released[..released.len() - 9]).is_err());
    }
}
