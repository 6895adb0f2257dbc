//! What the releases stored still opens, verifies and upgrades.

mod files;
mod interrupted;
mod third;
mod upgrade;
mod version_2;
