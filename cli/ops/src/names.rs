//! Short forms of key names and digests, for messages.

#[doc(inline)]
pub use quorate_proto::names::{last, short};
