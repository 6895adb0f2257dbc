//! The coordinator as a whole, over real TLS on loopback ports. One program: each more would compile all of it again.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod api;
mod cluster;
mod clusters;
mod config;
mod hosts;
mod http;
mod joining;
mod overload;
mod readings;
mod records;
mod reflection;
mod refusals;
mod restart;
mod signing;
mod support;
mod views;
