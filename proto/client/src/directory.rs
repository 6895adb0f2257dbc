//! The coordinators that a context has learned from responses, kept in a file beside its charter.
//!
//! The file is a cache of unsigned data. It adds addresses and puts the current coordinators first,
//! but a configured one is still asked, so a faulty coordinator cannot hide the others.

use std::path::{Path, PathBuf};

use quorate_platform::file::{self, LINE_BYTES_MAX, Replace};
use quorate_proto::client::{Directory, Endpoint};

const FIRST_LINE: &str = "quorate-coordinators/v1\n";

/// The file of one context.
#[derive(Debug, Clone)]
pub struct DirectoryCache {
    path: PathBuf,
    /// The ids in the configuration, ascending.
    configured: Vec<u64>,
}

impl DirectoryCache {
    /// Returns the file that belongs to `beside`, the context's charter or certificate.
    pub fn new(beside: &Path, configured: &[Endpoint]) -> Self {
        let mut configured: Vec<u64> = configured.iter().map(|endpoint| endpoint.id).collect();
        configured.sort_unstable();
        Self { path: beside.with_extension("coordinators"), configured }
    }

    /// Adds the learned coordinators to `endpoints`, and takes out the removed ones, to be tried last.
    pub fn extend(&self, endpoints: &mut Vec<Endpoint>) -> Vec<Endpoint> {
        let Some(directory) = self.read() else { return Vec::new() };
        endpoints.extend(directory.endpoints().filter(|new| !self.configured.contains(&new.id)));
        let is_removed = |one: &Endpoint| !directory.coordinators.contains_key(&one.id);
        if endpoints.iter().all(is_removed) {
            return Vec::new();
        }
        endpoints.extract_if(.., |one| is_removed(one)).collect()
    }

    /// Stores `directory` if it is news. A failure only means that it is learned again next time.
    pub fn keep(&self, directory: &Directory) {
        let is_news = match self.read() {
            Some(stored) => stored.epoch < directory.epoch,
            None => !directory.coordinators.keys().eq(&self.configured),
        };
        if is_news {
            let text = format!("{FIRST_LINE}{directory}\n");
            drop(file::replace(&self.path, text.as_bytes(), Replace::CACHE));
        }
    }

    fn read(&self) -> Option<Directory> {
        let text = file::read_text(&self.path, LINE_BYTES_MAX).ok()?;
        Directory::parse(text.strip_prefix(FIRST_LINE)?)
    }
}
