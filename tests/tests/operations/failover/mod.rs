//! Fence, then promote: on real PostgreSQL and neo-go, with Debian's `fence_dummy`.

mod configuration;
mod how_to;
mod postgres;
mod site;
