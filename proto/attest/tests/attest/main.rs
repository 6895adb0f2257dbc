//! Tests of the formats, the Merkle log, statements and leaf validation.

#![allow(clippy::unwrap_used, clippy::cast_possible_truncation, reason = "tests may panic")]

mod amend;
mod authority;
mod cancel;
mod certificate;
mod chains;
mod death;
mod evidence;
mod examples;
mod export;
mod fixture;
mod fleet;
mod formats;
mod grammar;
mod health;
mod known_data;
mod ladder;
mod last;
mod log_properties;
mod mutations;
mod operator;
mod oracles;
mod params;
mod parties;
mod preflight;
mod properties;
mod readings;
mod reasons;
mod response;
mod slot;
mod support;
mod two_ways;
mod vectors;
mod verdict;
mod voids;
