//! This adapter's parameters.

use quorate_attest::remediation::Kind;

use crate::action::{Parameter, Parameters};

const NODE_ID: &str = "the node's id, as reported by GetNodeInfo";
const EACH_ID: &str =
    "each dead or fenced member and its node's number; by default found by address";

pub(crate) const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::AddMember, Kind::DeclareDead, Kind::RemoveMember, Kind::RecoverVault],
    known: &[
        Parameter::required(Kind::AddMember, "node-id", NODE_ID),
        Parameter::required(Kind::AddMember, "address", "where the new node listens, host:port"),
        Parameter::required(Kind::DeclareDead, "method", "reseat, or exec with your own procedure"),
        Parameter::optional(Kind::DeclareDead, "node-id", EACH_ID).only_with("method", "reseat"),
        Parameter::optional(
            Kind::DeclareDead,
            "allow-restart",
            "yes: stop a survivor of version A, which loses its state",
        )
        .only_with("method", "exec"),
        Parameter::optional(Kind::DeclareDead, "node-id", EACH_ID).only_with("method", "exec"),
        Parameter::required(Kind::RemoveMember, "node-id", NODE_ID),
        Parameter::optional(Kind::RemoveMember, "alive", "yes: it may still answer"),
        Parameter::required(Kind::RecoverVault, "organization", "the vault's organization"),
        Parameter::required(Kind::RecoverVault, "vault", "the vault's number in it"),
    ],
    hands_on: false,
};
