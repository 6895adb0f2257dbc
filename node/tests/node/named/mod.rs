//! The named adapters against small fakes that behave as the real systems were measured to
//! behave, traps included. Each fake says so in its first line.

mod address_ban;
mod deny_file;
pub(crate) mod evidence;
mod flag_adapter;
mod flood;
mod forgery;
mod guide;
mod ledger;
mod ledger_back;
mod ledger_dead;
mod ledger_dead_cluster;
mod ledger_disk;
mod ledger_grow;
mod ledger_traps;
mod neo;
mod nostream;
mod qfs;
mod systemd;
mod tls;
mod web;
