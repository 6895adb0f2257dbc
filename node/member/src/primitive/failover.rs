//! The parameters of a failover.

use quorate_attest::preflight::ACCEPT_LOSS_PARAM;
use quorate_attest::remediation::Kind;

use super::{Parameter, Parameters};

/// `param gate closed`: the member stays out of service until an `unisolate-member`.
pub const GATE_PARAM: &str = "gate";
/// `param lost <member>,…`: the members that an `activate-region` fences.
pub const LOST_PARAM: &str = "lost";
/// `param to <member>`: the standby to promote.
pub const TO_PARAM: &str = "to";

const GATE: &str = "`closed`: a fenced member stays stopped until an unisolate-member";
const TO: &str = "the standby to promote; by default the most advanced one";
const LOSS: &str = "the acknowledged data that may be lost; by default none";

/// The parameters that the procedure reads, whatever the system.
pub const PARAMETERS: Parameters = Parameters {
    kinds: &[Kind::Failover, Kind::ActivateRegion],
    known: &[
        Parameter::required(Kind::Failover, GATE_PARAM, GATE),
        Parameter::optional(Kind::Failover, TO_PARAM, TO),
        Parameter::optional(Kind::Failover, ACCEPT_LOSS_PARAM, LOSS),
        Parameter::required(Kind::ActivateRegion, GATE_PARAM, GATE),
        Parameter::required(Kind::ActivateRegion, LOST_PARAM, "the members to fence, as n1,n2"),
        Parameter::optional(Kind::ActivateRegion, TO_PARAM, TO),
    ],
    hands_on: false,
};
