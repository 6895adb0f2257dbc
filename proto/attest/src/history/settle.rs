//! A charter's settlement sets tombstones, readmissions and the survivor (rules version 3).
//!
//! Isolations and bans are not part of a history. Agents apply those entries themselves.

use std::collections::BTreeMap;

use super::{ClusterStatus, History, Readmitted, Survivor};
use crate::charter::{Charter, Settlement};
use crate::declaration::Readmission;
use crate::id::{ClusterId, MemberId};
use crate::memory::{Entry, Stamp, Subject, Topic};
use crate::mutant;
use crate::number::FencingToken;

impl History {
    /// Returns the stamp of the newest leaf.
    pub fn stamp(&self) -> Stamp {
        Stamp::new(self.origin().incarnation.get(), self.size().get())
    }

    /// Returns the values of the registers that a history holds for `cluster`.
    pub fn registers(&self, cluster: &ClusterId) -> BTreeMap<Subject, String> {
        let mut all = BTreeMap::new();
        let Some(standing) = self.cluster(cluster).map(|known| &known.standing) else { return all };
        for (member, readmitted) in &standing.readmitted {
            all.insert(Subject::of(Topic::Life, cluster, member), readmitted.words());
        }
        all.extend(self.absence_registers(cluster));
        for (member, number) in &standing.dead_members {
            all.insert(Subject::of(Topic::Life, cluster, member), format!("dead {number}"));
        }
        for (identity, number) in &standing.dead_identities {
            all.insert(Subject::of(Topic::Disk, cluster, identity), format!("dead {number}"));
        }
        if let Some(Survivor { member, token, runs }) = &standing.survivor {
            let value = format!("{member} {token} {}", if *runs { "runs" } else { "named" });
            all.insert(Subject::new(Topic::Survivor, cluster), value);
        }
        all
    }

    /// Returns the number of a cluster's newest decision, or 0.
    pub fn newest_decision(&self, cluster: &ClusterId) -> u64 {
        self.cluster(cluster).and_then(|known| known.number).map_or(0, |number| number.get())
    }

    /// Returns the number of `token` if this incarnation has issued it for `cluster`.
    ///
    /// Any other token precedes all decisions of this incarnation, whatever its number: a settlement
    /// may have brought it back from a lost log, whose numbers this one uses again.
    pub fn number_of(&self, cluster: &ClusterId, token: FencingToken) -> Option<u64> {
        let is_own =
            token.incarnation == self.origin().incarnation || mutant::is("lost-number-counts");
        Some(token.number.get()).filter(|it| is_own && *it <= self.newest_decision(cluster))
    }

    /// Lists the entries of `settlement` that take effect on this history.
    pub fn in_effect<'a>(
        &self,
        settlement: &'a Settlement,
    ) -> impl Iterator<Item = (&'a Subject, &'a Entry)> {
        let is_current = |cluster: ClusterId| {
            settlement.decided.get(&cluster) == Some(&self.newest_decision(&cluster))
                || mutant::is("outdated-settlement-applies")
        };
        let entries = settlement.entries.iter().filter(|_| !mutant::is("settlement-not-applied"));
        entries.filter(move |(subject, _)| subject.cluster().is_none_or(is_current))
    }

    /// Applies the settlement of `next`, if it has one. Call it before `next` takes effect.
    pub(super) fn settle(&mut self, next: &Charter) {
        let Some(settlement) = next.settlement() else { return };
        let entries: Vec<_> = self.in_effect(&settlement).collect();
        for (subject, entry) in entries {
            let Some(name) = subject.cluster() else { continue };
            if subject.topic() == Topic::Absence {
                if !mutant::is("absence-not-settled") {
                    self.settle_absence(subject, entry);
                }
                continue;
            }
            let before = self.clusters.get(&name).cloned().unwrap_or_default();
            let mut cluster = before.clone();
            if cluster.standing.set(subject, entry).is_none() || cluster == before {
                continue;
            }
            // The void of a refused decision must not take the settlement back.
            if let Some(refusable) = &mut cluster.refusable {
                refusable.before.set(subject, entry);
            }
            if let (Topic::Life, Ok(member)) = (subject.topic(), subject.name().parse()) {
                self.settle_aftermath(&name, &member);
            }
            let index = self.frontier.size().next_index();
            self.v2.roster.decide(next, &name, (Some(&before), &cluster), index);
            self.clusters.insert(name, cluster);
        }
    }
}

impl Readmitted {
    /// Returns its words in a register.
    pub(super) fn words(&self) -> String {
        format!("readmitted {} {} {}", self.token, self.place.host, self.place.directory)
    }

    /// Parses what [`Self::words`] wrote.
    pub(super) fn read(member: &MemberId, words: &[&str]) -> Option<Self> {
        let ["readmitted", token, host, directory] = words else { return None };
        let (host, directory) = (host.parse().ok()?, directory.parse().ok()?);
        let place = Readmission { member: member.clone(), host, directory };
        Some(Self { place, token: token.parse().ok()? })
    }
}

impl ClusterStatus {
    /// Sets a register. Changes nothing and returns `None` if the entry is not one of a history.
    fn set(&mut self, subject: &Subject, entry: &Entry) -> Option<()> {
        let member = || subject.name().parse::<MemberId>().ok();
        match (subject.topic(), entry.words().as_slice()) {
            (Topic::Life, []) => {
                self.dead_members.remove(&member()?);
                self.readmitted.remove(&member()?);
            }
            (Topic::Life, ["dead", number]) => {
                self.dead_members.insert(member()?, number.parse().ok()?);
                self.readmitted.remove(&member()?);
            }
            (Topic::Life, words) => {
                self.readmitted.insert(member()?, Readmitted::read(&member()?, words)?);
                self.dead_members.remove(&member()?);
            }
            (Topic::Disk, []) => {
                self.dead_identities.remove(&subject.name().parse().ok()?);
            }
            (Topic::Disk, ["dead", number]) => {
                self.dead_identities.insert(subject.name().parse().ok()?, number.parse().ok()?);
            }
            (Topic::Survivor, []) => self.survivor = None,
            (Topic::Survivor, [member, token, state @ ("named" | "runs")]) => {
                let (member, token) = (member.parse().ok()?, token.parse().ok()?);
                self.survivor = Some(Survivor { member, token, runs: *state == "runs" });
            }
            _ => return None,
        }
        Some(())
    }
}
