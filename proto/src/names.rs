//! Short forms of key names and digests, for messages.

/// Returns the last part of a key name, such as `ana` for `example.org/prod/operator/ana`.
pub fn last(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// Returns the first twelve digits of a digest, which every command accepts.
pub fn short(id: &str) -> &str {
    let hex = id.strip_prefix("sha256:").unwrap_or(id);
    hex.get(..12).unwrap_or(hex)
}
