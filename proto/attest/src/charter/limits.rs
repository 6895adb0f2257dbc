//! The named limits on the size of a charter.

use std::collections::BTreeMap;

use super::{Charter, CharterError, Excess, Limit};
use crate::id::ClusterId;
use crate::text::Statement as _;

impl Charter {
    /// Lists the limits of its version that this charter exceeds.
    ///
    /// A parsed charter exceeds none, except that one of version 1 may have too large a cluster:
    /// logs that hold such a charter must still verify.
    #[must_use]
    pub fn excesses(&self) -> Vec<Excess> {
        let mut sizes: BTreeMap<&ClusterId, usize> = BTreeMap::new();
        for line in &self.member {
            *sizes.entry(&line.cluster).or_default() += 1;
        }
        let of_clusters =
            sizes.into_iter().map(|(name, size)| (Limit::MembersPerCluster, Some(name), size));
        let of_charter = [
            (Limit::Clusters, None, self.cluster.len()),
            (Limit::Members, None, self.member.len()),
            (Limit::Operators, None, self.operator.len()),
            (Limit::Rules, None, self.rule.len()),
            (Limit::Bytes, None, self.text().len()),
        ];
        let version = self.version();
        let excess = |(limit, cluster, found): (Limit, Option<&ClusterId>, usize)| {
            let max = limit.max(version).filter(|max| found > *max)?;
            Some(Excess { limit, cluster: cluster.cloned(), found, max, version })
        };
        of_clusters.chain(of_charter).filter_map(excess).collect()
    }

    /// Refuses an amendment that goes past a limit, or further past it than `in_force` is.
    ///
    /// A deployment that is past a limit can therefore still shrink or replace a key. This is a
    /// check at submission, not a rule of the log.
    pub fn check_growth(&self, in_force: &Self) -> Result<(), CharterError> {
        let before = in_force.excesses();
        let is_old = |now: &Excess| {
            let same = |old: &&Excess| old.limit == now.limit && old.cluster == now.cluster;
            before.iter().find(same).is_some_and(|old| now.found <= old.found)
        };
        refuse(self.excesses().into_iter().find(|excess| !is_old(excess)))
    }

    /// Refuses a charter that its format cannot hold.
    pub(super) fn check_limits(&self) -> Result<(), CharterError> {
        let binds = |excess: &Excess| self.is_v2() || excess.limit != Limit::MembersPerCluster;
        refuse(self.excesses().into_iter().find(binds))
    }
}

fn refuse(excess: Option<Excess>) -> Result<(), CharterError> {
    excess.map_or(Ok(()), |excess| Err(CharterError::Limit(excess)))
}
