//! Adds and replaces coordinators, agents and operators, whose keys never leave their hosts.
//!
//! 1. [`request`] generates the keys on the newcomer's host and writes a public [`Request`].
//! 2. [`Draft`] turns requests into one amendment, or into the first charter, for operators to sign.
//! 3. [`Grant::issue`] adds the certificates and configuration to the signed charter. An
//!    operator signs it.
//! 4. [`Offer::accept`] completes the newcomer's folders, with empty stores. With parties, the
//!    host's owner first agrees to its settings (`offer`).
//!
//! Without files, the request is one line (`line`), and the host fetches (`fetch`) a grant that an
//! operator has signed (`signed_grant`).

pub(crate) mod accept;
mod cluster;
mod draft;
pub(crate) mod fetch;
mod grant;
mod keys;
pub(crate) mod launch;
mod legacy;
mod line;
pub mod materials;
mod newcomer;
mod offer;
mod own_settings;
mod party_folder;
mod prepared;
mod remote;
mod request;
pub(crate) mod signed_grant;
mod trust;

pub use accept::{Accepted, Joined, Settings, create_store};
pub use cluster::{Cluster, Describe, Place, Query};
pub use draft::{Draft, Removal, Standing};
pub use grant::{Grant, Issuer};
pub use keys::{Roles, replacement_steps, request};
pub(crate) use keys::{is_other_file, key_name};
pub use line::RequestLine;
pub use newcomer::{Admission, Newcomer};
pub use offer::Offer;
pub(crate) use offer::accept;
pub use remote::{check_successor, enrol, signed_charter, standing};
pub use request::{AgentRole, CoordinatorRole, MemberName, Request};
pub use signed_grant::may_grant;
pub use trust::Trust;
