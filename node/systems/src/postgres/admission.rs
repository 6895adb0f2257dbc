//! The lines of `pg_hba.conf` that admit the agents' superuser from the members' addresses.
//!
//! `setup-member.sh` writes them, and the agent follows the charter with them, so that a new host can
//! replicate and a replaced one cannot. A file without such lines is its owner's alone.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::{fs, io};

use quorate_member::host::durable;
use quorate_platform::file;

use super::client::split;
use super::{ASK, Postgres, disk};

const MARK: &str = "# a member; its agent keeps these lines current";

/// Quotes a role's name for `pg_hba.conf`.
pub(super) fn role(user: &str) -> String {
    format!("\"{}\"", user.replace('"', "\"\""))
}

/// Returns the text before and after the network in a line that admits `user`.
pub(super) fn around_network(user: &str) -> (String, String) {
    (format!("host postgres,replication {}", role(user)), format!("scram-sha-256 {MARK}"))
}

/// Returns `text` with its marked lines replaced by those for `addresses`, if that changes any.
fn updated(text: &str, user: &str, addresses: &BTreeSet<IpAddr>) -> Option<String> {
    let (before, after) = around_network(user);
    let line =
        |it: &IpAddr| format!("{before} {it}/{} {after}", if it.is_ipv4() { 32 } else { 128 });
    let wanted: BTreeSet<String> = addresses.iter().map(line).collect();
    let first = text.lines().position(is_marked)?;
    let (marked, mut lines): (Vec<&str>, Vec<&str>) = text.lines().partition(|it| is_marked(it));
    if BTreeSet::from_iter(marked.into_iter().map(str::to_owned)) == wanted {
        return None;
    }
    lines.splice(first..first, wanted.iter().map(String::as_str));
    Some(lines.join("\n") + "\n")
}

/// A line that its owner has changed to `hostssl`, or turned into a comment, is no longer the agent's.
fn is_marked(line: &str) -> bool {
    line.starts_with("host ") && line.ends_with(&format!(" scram-sha-256 {MARK}"))
}

/// Replaces the file that `path` leads to, and keeps its mode, which may let a group read it.
fn rewrite(path: &Path, text: &str) -> io::Result<()> {
    let path = path.canonicalize()?;
    let mode = path.metadata()?.permissions();
    durable::replace(&path, text.as_bytes())?;
    fs::set_permissions(path, mode)
}

impl Postgres {
    /// Admits exactly the members at `addresses` to the own running server.
    pub(super) async fn admit(&self, addresses: &[String]) -> Result<(), String> {
        let path = self.data_dir.join("pg_hba.conf");
        let read = || disk::at(&path, |path| file::read_text(path, file::TEXT_BYTES_MAX));
        if !read().await.is_ok_and(|text| text.lines().any(is_marked)) {
            return Ok(());
        }
        let mut resolved = BTreeSet::new();
        for address in addresses.iter().filter_map(|it| split(it)) {
            let found = tokio::net::lookup_host(address).await;
            let found = found.map_err(|why| format!("cannot resolve {}: {why}", address.0))?;
            resolved.extend(found.map(|it| it.ip()));
        }
        let Some(text) = updated(&read().await?, &self.client.user, &resolved) else {
            return Ok(());
        };
        let (psql, file) = (self.client.psql(&self.own)?, path.clone());
        // A task of its own, so that a caller's deadline never parts the change from the reload.
        let change = tokio::spawn(async move {
            disk::at(&file, move |path| rewrite(path, &text)).await?;
            psql.with_input("SELECT pg_reload_conf();").succeeds(ASK).await.map(drop)
        });
        change.await.map_err(|why| why.to_string())?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_marked_lines_follow_the_members() {
        let addresses = |all: &[&str]| all.iter().map(|it| it.parse().unwrap()).collect();
        let line =
            |network| format!("host postgres,replication \"a\" {network} scram-sha-256 {MARK}\n");
        let text = format!(
            "# first\n{}{}host all all all reject\n",
            line("10.0.0.2/32"),
            line("10.0.0.1/32")
        );
        assert_eq!(updated(&text, "a", &addresses(&["10.0.0.1", "10.0.0.2"])), None);
        let moved = format!(
            "# first\n{}{}host all all all reject\n",
            line("10.0.0.1/32"),
            line("fd00::4/128")
        );
        assert_eq!(updated(&text, "a", &addresses(&["10.0.0.1", "fd00::4"])), Some(moved));
        let owned = text.replace("host postgres", "hostssl postgres");
        assert_eq!(updated(&owned, "a", &addresses(&["10.0.0.3"])), None);
    }
}
