//! Fence, then promote: on real PostgreSQL and neo-go, with Debian's `fence_dummy`.

mod configuration;
mod debian;
mod how_to;
mod loss;
mod postgres;
mod service;
mod shut_out;
mod site;
