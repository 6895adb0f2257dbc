//! A client that keeps inserting rows, and knows which of them were acknowledged.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::Duration;

use super::Hosts;

const PAUSE: Duration = Duration::from_millis(100);
/// No two attempts of a process share a key, so a lost row is never written again.
static NEXT_KEY: AtomicU64 = AtomicU64::new(0);

/// The running client. Dropping it ends its thread.
#[derive(Debug)]
pub struct Client {
    thread: Option<JoinHandle<Vec<u64>>>,
    count: Arc<AtomicU64>,
    has_ended: Arc<AtomicBool>,
}

impl Client {
    /// The statement that creates the table of all clients.
    pub const TABLE: &str = "CREATE TABLE acknowledged (key bigint PRIMARY KEY)";

    /// Starts to write to the first of the hosts `at` that takes writes.
    #[must_use]
    pub fn start(hosts: &Hosts, at: &[u8]) -> Self {
        let connection = format!("{} target_session_attrs=read-write", hosts.connection(at));
        let (count, has_ended) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
        let (counted, ended) = (Arc::clone(&count), Arc::clone(&has_ended));
        let thread = std::thread::spawn(move || {
            let mut keys = Vec::new();
            while !ended.load(SeqCst) {
                let key = NEXT_KEY.fetch_add(1, SeqCst);
                let insert = format!("INSERT INTO acknowledged VALUES ({key})");
                if Hosts::psql(&connection, &insert).is_some() {
                    keys.push(key);
                    counted.fetch_add(1, SeqCst);
                }
                std::thread::sleep(PAUSE);
            }
            keys
        });
        Self { thread: Some(thread), count, has_ended }
    }

    /// Returns the number of acknowledged rows so far.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count.load(SeqCst)
    }

    /// Stops it, and returns the acknowledged rows that the primary among the hosts `at` lacks.
    /// `None` if there is no such primary.
    #[must_use]
    pub fn lost(mut self, hosts: &Hosts, at: &[u8]) -> Option<Vec<u64>> {
        self.has_ended.store(true, SeqCst);
        let keys = self.thread.take()?.join().ok()?;
        let rows = hosts.write(at, "SELECT key FROM acknowledged")?;
        let kept: BTreeSet<u64> = rows.lines().filter_map(|key| key.parse().ok()).collect();
        Some(keys.into_iter().filter(|key| !kept.contains(key)).collect())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.has_ended.store(true, SeqCst);
    }
}
