//! The guarded systems, one module each. None imports another.

pub(crate) mod bitcoin;
pub(crate) mod cometbft;
pub(crate) mod etcd;
pub(crate) mod ledger;
pub(crate) mod neo;
pub(crate) mod nostr;
pub(crate) mod postgres;
pub(crate) mod qfs;
