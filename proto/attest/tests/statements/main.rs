//! What people and agents sign, what the coordinators append, and who may believe it.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on says where")]

mod amend;
mod authority;
mod cancel;
mod certificate;
mod death;
mod evidence;
mod examples;
mod export;
mod fixture;
mod fleet;
mod grammar;
mod ladder;
mod last;
mod operator;
mod params;
mod preflight;
mod properties;
mod reasons;
mod response;
mod slot;
mod voids;
