//! Unattended decisions on four real neo-go validators, with what `quorate init --adapter neo` writes.

mod view_change;
