//! The header in which a coordinator names the current coordinators to operators and readers.
//!
//! It is not signed. A client may use it only to reach further coordinators, whose certificates it
//! verifies as usual. Agents take the addresses from the charter that they have verified.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use quorate_attest::charter::Charter;
use tonic::metadata::MetadataMap;

use super::{BadAddress, Client, Endpoint};

/// The most coordinators in one header.
const LISTED_MAX: usize = 16;

/// The coordinators of a charter, with the client addresses that it records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Directory {
    /// The charter's epoch.
    pub epoch: u64,
    /// Its coordinators by id. Those that `init` configured have no recorded address.
    pub coordinators: BTreeMap<u64, Option<String>>,
}

/// A function that receives the directory of each response.
pub(super) type Observer = Arc<dyn Fn(&Directory) + Send + Sync>;

impl Directory {
    /// The name of the response header.
    pub const HEADER: &'static str = "quorate-coordinators";

    /// Returns the directory of `charter`.
    #[must_use]
    pub fn of(charter: &Charter) -> Self {
        let mut addresses = charter.coordinator_addresses();
        let entry = |id| (id, addresses.remove(&id).map(|address| address.client));
        Self { epoch: charter.epoch.get(), coordinators: charter.node_ids().map(entry).collect() }
    }

    /// Parses `EPOCH ID[=HOST:PORT] …`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_ascii_whitespace();
        let epoch = words.next()?.parse().ok()?;
        let entry = |word: &str| {
            let Some((id, address)) = word.split_once('=') else {
                return Some((word.parse().ok()?, None));
            };
            let endpoint = Endpoint { id: id.parse().ok()?, address: address.to_owned() };
            endpoint.uri().ok()?;
            Some((endpoint.id, Some(endpoint.address)))
        };
        let coordinators: BTreeMap<u64, _> = words.map(entry).collect::<Option<_>>()?;
        let is_valid =
            (1..=LISTED_MAX).contains(&coordinators.len()) && !coordinators.contains_key(&0);
        is_valid.then_some(Self { epoch, coordinators })
    }

    /// Returns the coordinators that have an address.
    pub fn endpoints(&self) -> impl Iterator<Item = Endpoint> {
        let all = self.coordinators.iter();
        all.filter_map(|(id, address)| Some(Endpoint { id: *id, address: address.clone()? }))
    }
}

impl fmt::Display for Directory {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.epoch)?;
        self.coordinators.iter().try_for_each(|(id, address)| match address {
            Some(address) => write!(out, " {id}={address}"),
            None => write!(out, " {id}"),
        })
    }
}

impl Client {
    /// Adds a coordinator to this client and its clones. A known id keeps its address. Returns
    /// `false` if [`ADDED_MAX`](super::ADDED_MAX) were added already.
    pub fn add(&self, endpoint: &Endpoint) -> Result<bool, BadAddress> {
        self.nodes.add(endpoint)
    }

    /// Makes this client add the coordinators that responses name, and pass each directory to
    /// `observer`.
    #[must_use]
    pub fn discovering(mut self, observer: impl Fn(&Directory) + Send + Sync + 'static) -> Self {
        self.observer = Some(Arc::new(observer));
        self
    }

    /// Marks coordinators as probably removed. They are still asked, but their failures are not
    /// reported as a missing majority, and a call to all waits only briefly for them.
    #[must_use]
    pub fn with_removed(mut self, ids: impl IntoIterator<Item = u64>) -> Self {
        self.removed = ids.into_iter().collect();
        self
    }

    /// Reads the directory in the headers of a response or a refusal.
    pub(super) fn discover(&self, headers: &MetadataMap) {
        let Some(observer) = &self.observer else { return };
        let text = headers.get(Directory::HEADER).and_then(|value| value.to_str().ok());
        let Some(directory) = text.and_then(Directory::parse) else { return };
        for endpoint in directory.endpoints() {
            // The address was parsed, and a client without room goes on with those it has.
            let _added = self.add(&endpoint);
        }
        observer(&directory);
    }
}
