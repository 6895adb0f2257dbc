//! Unattended decisions on four real neo-go validators, with what `quorate init --adapter neo` writes.

mod ban;
mod reading;
mod view_change;
