//! The newest facts of each agent, in pages of whole observations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_attest::{
    agent_statement::{Fact, FactKind, Observe},
    charter::AgentLine,
    id::{ClusterId, KeyName},
    log_time::LogTime,
    signed::Signed,
};
use quorate_core::{Machine, Seen};
use quorate_proto::{
    page::Page,
    pb::v1::{self as pb, ListFactsRequest, ListFactsResponse},
};
use tonic::Status;

use super::size_limit::{self, Room};
use super::{Context, off_runtime, parse_optional};

impl Context {
    pub(super) async fn facts(
        &self,
        request: ListFactsRequest,
    ) -> Result<ListFactsResponse, Status> {
        let cluster = self.cluster_filter(&request.cluster).await?;
        let agent: Option<KeyName> = parse_optional("agent", &request.agent)?;
        let read = self.read(request.consistency).await?;
        let filter = format!("facts {} {} {}", self.epoch(), request.cluster, request.agent);
        let page = Page::parse(request.page_size, &request.page_token, filter.as_bytes())?;
        let after = page.after_index()?;
        // A client that does not ask for pages would not notice that there are more.
        let is_paged = request.page_size > 0;
        // Only what says something new is replicated. Agents that must agree on a member that stays
        // dead need the newest observations, and those are held here.
        let held = match read.consistency() {
            pb::Consistency::Stale => {
                let cluster = cluster.clone();
                let is_asked = move |it: &Observe| cluster.iter().all(|of| it.cluster == *of);
                self.signer.observations(is_asked).await
            }
            pb::Consistency::Linearizable | pb::Consistency::Unspecified => Vec::new(),
        };
        let (now, machine) = (self.now(), self.machine(Machine::clone)?);
        let all = off_runtime(move || {
            let mut all = ListFactsResponse { read: Some(read), ..ListFactsResponse::default() };
            let Some(ledger) = machine.state().ledger() else { return all };
            let charter = ledger.charter();
            let held = held.iter().filter(|held| held.statement.epoch == charter.epoch);
            let known = held.map(Arc::as_ref).chain(machine.state().observations().signed());
            let is_asked = |of: &ClusterId| cluster.as_ref().is_none_or(|wanted| of == wanted);
            let newest = newest(known.filter(|signed| is_asked(&signed.statement.cluster)));
            let about: BTreeSet<&str> = request.about.iter().map(String::as_str).collect();
            let lines = (0..).zip(&charter.agent).filter(|(at, line)| {
                after < Some(*at)
                    && is_asked(&line.cluster)
                    && agent.as_ref().is_none_or(|wanted| line.key.name() == wanted)
            });
            let mut room = Room::of_page(if is_paged { page.size() } else { usize::MAX });
            let mut last = 0;
            for (at, line) in lines {
                let Some(signed) = newest.get(line.key.name()) else { continue };
                let seen = &signed.statement;
                let fresh = now.since(seen.observed) <= charter.freshness(&seen.cluster);
                let up_until = machine.state().observations().up_until(&line.cluster, &line.member);
                let wanted =
                    seen.fact.iter().filter(|said| is_wanted(said, line, &about, up_until));
                let one = ListFactsResponse {
                    facts: wanted.map(|said| fact(seen, said, fresh)).collect(),
                    notes: about.is_empty().then(|| signed.to_bytes()).into_iter().collect(),
                    ..ListFactsResponse::default()
                };
                if !room.take(&one) {
                    all.next_page_token = page.token_of_index(last);
                    break;
                }
                all.facts.extend(one.facts);
                all.notes.extend(one.notes);
                last = at;
            }
            all
        })
        .await?;
        if !is_paged && !all.next_page_token.is_empty() {
            return Err(size_limit::too_large("page_size", "set it, and follow `next_page_token`"));
        }
        Ok(all)
    }
}

/// Returns each agent's observation with the highest sequence; of equal ones, the last.
fn newest<'a>(
    all: impl Iterator<Item = &'a Signed<Observe>>,
) -> BTreeMap<&'a KeyName, &'a Signed<Observe>> {
    let mut newest = BTreeMap::new();
    for signed in all {
        let known = newest.entry(&signed.statement.agent).or_insert(signed);
        if signed.statement.sequence >= known.statement.sequence {
            *known = signed;
        }
    }
    newest
}

/// Applies `ListFactsRequest.about` to a fact of `agent`, whose member was last up at `up_until`.
fn is_wanted(
    fact: &Fact,
    agent: &AgentLine,
    about: &BTreeSet<&str>,
    up_until: Option<LogTime>,
) -> bool {
    // An agent that has lost its data directory does not know that its member has run.
    if !about.is_empty() && up_until.is_some() && fact.key == FactKind::Unstarted {
        return false;
    }
    let member = fact.value.as_str();
    let says_up = fact.key == FactKind::Member
        && fact.extra.as_ref().is_some_and(|state| state.as_str() == Seen::Up.as_str());
    about.is_empty() || !says_up || agent.member.as_str() == member || about.contains(member)
}

fn fact(observe: &Observe, fact: &Fact, fresh: bool) -> pb::Fact {
    pb::Fact {
        agent: observe.agent.to_string(),
        cluster: observe.cluster.to_string(),
        key: fact.key.to_string(),
        values: std::iter::once(&fact.value).chain(&fact.extra).map(ToString::to_string).collect(),
        observed: Some(observe.observed.into()),
        sequence: observe.sequence.get(),
        fresh,
    }
}
