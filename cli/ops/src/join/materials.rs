//! The files from which an operator's machine issues grants.

use std::path::{Path, PathBuf};

use quorate_attest::id::ClusterId;

use crate::session::Context;

/// The TLS authority's key, which is the only secret among them.
pub const AUTHORITY_KEY: &str = "ca.key";

/// The folder with a party's own authority, beside the folders of its roles.
pub const AUTHORITY_FOLDER: &str = "authority";

/// Returns the name of the file that describes `cluster`.
pub fn record(cluster: &ClusterId) -> String {
    format!("cluster-{cluster}.toml")
}

/// Returns the directory with `file`: the `given` one or that of the client configuration, or else
/// the operator's own.
pub fn find(file: &str, given: Option<&Path>, context: &Context) -> Option<PathBuf> {
    let folders = [given.or(context.folder.as_deref()), context.identity.as_deref()];
    folders.into_iter().flatten().find(|folder| folder.join(file).exists()).map(Path::to_owned)
}
