//! Unattended decisions on real neo-go validators, with what `quorate init --adapter neo` writes.

mod ban;
mod chain;
mod consortium;
mod double_sign;
mod floors;
mod guides;
mod own_node;
mod reading;
mod signers;
mod view_change;
