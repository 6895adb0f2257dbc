//! What the releases stored still opens, verifies and upgrades.

mod export;
mod files;
mod interrupted;
mod site;
mod system_files;
mod third;
mod upgrade;
mod version_2;
