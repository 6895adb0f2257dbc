//! What the releases stored still opens, verifies and upgrades.

mod files;
mod interrupted;
mod site;
mod system_files;
mod third;
mod upgrade;
mod version_2;
