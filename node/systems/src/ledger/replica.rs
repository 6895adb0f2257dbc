//! Comparison of two replicas of a vault.
//!
//! Equal state roots prove equal data. Different ones prove nothing: a node that has just caught up
//! reports the root of the first block it received, or none. The data itself then settles it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_proto::foreign::ledger::{
    ListEntitiesRequest, ListRelationshipsRequest, OrganizationSlug, UserSlug, VaultSlug,
};
use sha2::{Digest as _, Sha256};

use super::cluster::{Node, NodeStatus, Tip, Vault};
use super::version::Version;

/// The most entities, and the most relationships, that are compared in one vault.
const COMPARED_MAX: usize = 20_000;
/// The prefix of version B's audit records, of which a node that has caught up holds fewer.
const AUDIT: &str = "_audit:";
const PAGE: u32 = 1_000;
/// The time allowed for listing one replica of one vault.
const LISTING: Duration = Duration::from_secs(10);
/// How often the tips of a vault that takes writes are read, to catch both at one height.
const TRIES: usize = 10;
const ASK: Duration = Duration::from_millis(500);

/// A node and its answers.
pub(super) type Replica<'a> = (&'a Node, &'a NodeStatus);

/// The reason why a replica is not known to hold the data of another.
#[derive(Debug)]
pub(super) enum Mismatch {
    /// Their data differs at one height.
    Differs(String),
    /// It lags, or cannot be read.
    Unsettled(String),
}

impl Mismatch {
    pub(super) fn into_text(self) -> String {
        let (Self::Differs(text) | Self::Unsettled(text)) = self;
        text
    }
}

/// Compares replicas and remembers those that agreed, so that busy vaults need not all agree at once.
#[derive(Debug)]
pub(super) struct Comparison {
    caller: u64,
    agreed: BTreeSet<(u64, u64, Vault)>,
}

#[derive(Debug, PartialEq, Eq)]
struct Contents {
    count: usize,
    digest: [u8; 32],
}

impl Comparison {
    pub(super) fn new(caller: u64) -> Self {
        Self { caller, agreed: BTreeSet::new() }
    }

    /// Checks that `replica` holds every vault of `source`.
    pub(super) async fn all(
        &mut self,
        source: Replica<'_>,
        replica: Replica<'_>,
    ) -> Result<(), Mismatch> {
        let mut unsettled = Ok(());
        for vault in source.1.tips.keys() {
            match self.vault(source, replica, *vault).await {
                differs @ Err(Mismatch::Differs(_)) => return differs,
                other => unsettled = unsettled.and(other),
            }
        }
        unsettled
    }

    /// Checks that `replica` holds one vault of `source`.
    pub(super) fn vault<'a>(
        &'a mut self,
        source: Replica<'a>,
        replica: Replica<'a>,
        vault: Vault,
    ) -> BoxFuture<'a, Result<(), Mismatch>> {
        Box::pin(async move {
            let pair = (source.1.id, replica.1.id, vault);
            if !self.agreed.contains(&pair) {
                self.compare(source, replica, vault).await?;
                self.agreed.insert(pair);
            }
            Ok(())
        })
    }

    async fn compare(
        &self,
        source: Replica<'_>,
        replica: Replica<'_>,
        vault: Vault,
    ) -> Result<(), Mismatch> {
        let (from, to) = (&source.0.member, &replica.0.member);
        let tips = source.1.tips.get(&vault).zip(replica.1.tips.get(&vault));
        let tips = tips.ok_or_else(|| Mismatch::Unsettled(format!("{to} lacks vault {vault}")))?;
        let (wanted, found) =
            aligned((source.0, replica.0), (source.1.version, self.caller), vault, tips).await;
        let height = found.height;
        if height != wanted.height {
            let behind =
                format!("vault {vault} is at {height} on {to}, at {} on {from}", wanted.height);
            return Err(Mismatch::Unsettled(behind));
        }
        let lacks_root = replica.1.version == Version::A && found.lacks_root();
        if height == 0 || found.root == wanted.root && !found.lacks_root() {
            return Ok(());
        }
        let (wanted, found) = tokio::join!(
            self.contents(source, vault, height),
            self.contents(replica, vault, height)
        );
        let unread = |why| {
            Mismatch::Unsettled(format!(
                "vault {vault} cannot be compared on {from} and {to}: {why}"
            ))
        };
        let (wanted, found) = (wanted.map_err(unread)?, found.map_err(unread)?);
        if wanted != found {
            return Err(Mismatch::Differs(format!(
                "vault {vault} differs at height {height}: {from} has {} records, {to} has {}",
                wanted.count, found.count
            )));
        }
        if lacks_root {
            return Err(Mismatch::Unsettled(format!(
                "{to} has no state root for vault {vault} at height {height}: version A crashes \
                 when it catches up on many blocks at once, and then commits nothing (see its log)"
            )));
        }
        Ok(())
    }

    /// Digests the entities and relationships of one replica, which must stay at `height`.
    async fn contents(
        &self,
        (node, says): Replica<'_>,
        vault: Vault,
        height: u64,
    ) -> Result<Contents, String> {
        let organization = Some(OrganizationSlug { slug: vault.organization });
        let caller = (says.version == Version::B).then_some(UserSlug { slug: self.caller });
        let vault = Some(VaultSlug { slug: vault.slug });
        let entities = list(height, |page_token| async move {
            let request = ListEntitiesRequest {
                organization,
                vault,
                caller,
                page_token,
                limit: PAGE,
                include_expired: true,
            };
            let page = node.client.entities(request, LISTING).await?;
            let records = page
                .entities
                .into_iter()
                .filter(|one| !one.key.starts_with(AUDIT))
                .map(|one| vec![one.key.into_bytes(), one.value]);
            Ok((records.collect(), page.block_height, page.next_page_token))
        });
        let relationships = list(height, |page_token| async move {
            let request =
                ListRelationshipsRequest { organization, vault, caller, page_token, limit: PAGE };
            let page = node.client.relationships(request, LISTING).await?;
            let records = page.relationships.into_iter().map(|one| {
                [one.resource, one.relation, one.subject].map(String::into_bytes).to_vec()
            });
            Ok((records.collect(), page.block_height, page.next_page_token))
        });
        let both = Box::pin(async { tokio::try_join!(entities, relationships) });
        let late = |_| format!("{} was not listed within {} s", node.member, LISTING.as_secs());
        let (entities, relationships) =
            quorate_platform::resolve::timeout(LISTING, both).await.map_err(late)??;
        let digest = Sha256::digest([entities.digest, relationships.digest].concat()).into();
        Ok(Contents { count: entities.count + relationships.count, digest })
    }
}

/// Reads both tips again until they are at one height, a few times at most.
async fn aligned(
    (source, replica): (&Node, &Node),
    api: (Version, u64),
    vault: Vault,
    tips: (&Tip, &Tip),
) -> (Tip, Tip) {
    let mut tips = (tips.0.clone(), tips.1.clone());
    for _ in 0..TRIES {
        if tips.0.height == tips.1.height {
            break;
        }
        let Ok(newer) = tokio::try_join!(source.tip(vault, api, ASK), replica.tip(vault, api, ASK))
        else {
            break;
        };
        tips = newer;
    }
    tips
}

/// The records of one page, each a list of fields; the vault's height; the next page's token.
type Page = (Vec<Vec<Vec<u8>>>, u64, String);

async fn list<Fut>(height: u64, page: impl Fn(String) -> Fut) -> Result<Contents, String>
where
    Fut: Future<Output = Result<Page, String>>,
{
    let (mut hasher, mut count, mut token) = (Sha256::new(), 0, String::new());
    loop {
        let (mut records, at, next) = page(token.clone()).await?;
        records.truncate(COMPARED_MAX - count);
        if at != height {
            return Err("it took a write meanwhile".to_owned());
        }
        for field in records.iter().flatten() {
            hasher.update((field.len() as u64).to_be_bytes());
            hasher.update(field);
        }
        count += records.len();
        if next.is_empty() || next == token || count >= COMPARED_MAX {
            return Ok(Contents { count, digest: hasher.finalize().into() });
        }
        token = next;
    }
}
