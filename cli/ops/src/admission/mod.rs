//! Adds and replaces coordinators, agents and operators, whose keys never leave their hosts.
//!
//! 1. A [`Newcomer`] generates its keys, and a public [`Request`] that fits on one line.
//! 2. [`Draft`] turns requests into one amendment, or into the first charter, for operators to sign.
//! 3. [`Grant::certify`] adds the certificates to that charter, and an operator signs the grant.
//! 4. The newcomer verifies it against its own [`Trust`], and completes its folders, with empty stores.

pub(crate) mod accept;
mod cluster;
mod draft;
pub(crate) mod fetch;
mod grant;
mod keys;
mod legacy;
mod line;
mod newcomer;
mod party_folder;
mod prepared;
mod remote;
mod request;
pub(crate) mod signed_grant;
mod trust;

pub use accept::{Settings, create_store};
pub use cluster::{Cluster, Describe};
pub use draft::{Draft, Removal, Standing};
pub use grant::{Grant, Issuer};
pub use keys::Roles;
pub(crate) use keys::is_in_use;
pub use line::RequestLine;
pub use newcomer::{Admission, Newcomer};
pub use remote::{check_successor, enrol, signed_charter, standing};
pub use request::{AgentRole, CoordinatorRole, MemberName, Request};
pub use signed_grant::may_grant;
pub use trust::Trust;
