//! Links that drop, hold or delay messages.

use turmoil::Sim;

use super::super::genesis::{MEMBERS, host};
use super::{FaultEnd, Faults, LASTS_MS};

impl Faults {
    /// Splits all hosts, including the operators', with the victim and perhaps others on one side.
    pub(super) fn partition(&mut self, sim: &mut Sim<'_>) {
        let victim = self.victim();
        let mut side = vec![host(victim)];
        let mut other = Vec::new();
        let hosts = self.machines.keys().filter(|id| **id != victim).map(|id| host(*id));
        let people = self.stage.genesis.operators().into_iter().chain(MEMBERS).map(str::to_owned);
        for name in hosts.chain(people).collect::<Vec<_>>() {
            if self.chance.below(3) == 0 { side.push(name) } else { other.push(name) }
        }
        self.count("partition", &format!("{} | {}", side.join(" "), other.join(" ")));
        let at = self.stage.now() + self.between(LASTS_MS);
        for (a, b) in side.iter().flat_map(|a| other.iter().map(move |b| (a, b))) {
            sim.partition(a.as_str(), b.as_str());
            self.heals.push((at, FaultEnd::Link(a.clone(), b.clone())));
        }
    }

    /// Cuts the victim's outgoing or incoming messages.
    pub(super) fn one_way(&mut self, sim: &mut Sim<'_>) {
        let victim = self.victim();
        let is_mute = self.chance.below(2) == 0;
        self.count(
            "one-way",
            &format!("{} {}", host(victim), if is_mute { "mute" } else { "deaf" }),
        );
        let at = self.stage.now() + self.between(LASTS_MS);
        for other in self.machines.keys().copied().filter(|id| *id != victim).collect::<Vec<_>>() {
            let (a, b) = (host(victim), host(other));
            if is_mute {
                sim.partition_oneway(a.as_str(), b.as_str());
            } else {
                sim.partition_oneway(b.as_str(), a.as_str());
            }
            self.heals.push((at, FaultEnd::Link(a, b)));
        }
    }

    fn pair(&mut self) -> (String, String) {
        let a = self.victim();
        let others: Vec<u64> = self.machines.keys().copied().filter(|id| *id != a).collect();
        let b = others[usize::try_from(self.chance.below(others.len() as u64)).expect("few")];
        (host(a), host(b))
    }

    /// Nothing is lost, everything comes late and at once.
    pub(super) fn hold(&mut self, sim: &mut Sim<'_>) {
        let (a, b) = self.pair();
        self.count("hold", &format!("{a} {b}"));
        sim.hold(a.as_str(), b.as_str());
        self.later(LASTS_MS, FaultEnd::Release(a, b));
    }

    pub(super) fn slow(&mut self, sim: &mut Sim<'_>) {
        let (a, b) = self.pair();
        let latency = self.between((50, 700));
        self.count("delay", &format!("{a} {b} {latency:?}"));
        sim.set_link_latency(a.as_str(), b.as_str(), latency);
        self.later(LASTS_MS, FaultEnd::Quick(a, b));
    }
}
