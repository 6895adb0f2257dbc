//! Lists the incidents that proposals and decisions name.

use std::collections::BTreeMap;

use quorate_attest::{
    history::{Incident, Timer},
    leaf::Leaf,
    log_time::LogTime,
    operator_statement::Subject,
};
use quorate_proto::pb::v1 as pb;
use quorate_store::LeavesView;
use tonic::Status;

use super::{Context, leaves};

impl Context {
    /// Incidents that open proposals name.
    pub(super) async fn open_incidents(&self, cluster: &str) -> Result<Vec<pb::Incident>, Status> {
        let cluster = cluster.to_owned();
        self.machine(move |machine| {
            let open = machine.state().open().values();
            let open = open
                .filter(|open| cluster.is_empty() || open.proposal().cluster.as_str() == cluster);
            open.map(|open| pb::Incident {
                id: open.proposal().incident.to_string(),
                cluster: open.proposal().cluster.to_string(),
                since: Some(open.opened().into()),
                proposals: vec![open.id().to_string()],
                tokens: Vec::new(),
                ..pb::Incident::default()
            })
            .collect()
        })
    }
}

impl Context {
    /// Lists the incidents that follow a playbook and are not over, however old their leaves are.
    pub(super) fn unclosed_incidents(&self, cluster: &str) -> Result<Vec<pb::Incident>, Status> {
        self.machine(|machine| {
            let known =
                machine.state().ledger().into_iter().flat_map(|it| it.history().incidents());
            known
                .filter(|(of, ..)| cluster.is_empty() || of.as_str() == cluster)
                .map(|(of, id, _)| pb::Incident {
                    id: id.to_string(),
                    cluster: of.to_string(),
                    ..pb::Incident::default()
                })
                .collect()
        })
    }

    /// Adds each playbook's newest attempt, and whether it was escalated to operators.
    pub(super) async fn with_playbooks(
        &self,
        mut incidents: Vec<pb::Incident>,
    ) -> Result<Vec<pb::Incident>, Status> {
        let now = self.now();
        self.machine(move |machine| {
            let Some(ledger) = machine.state().ledger() else { return incidents };
            for (cluster, id, incident) in ledger.history().incidents() {
                let shown = incidents
                    .iter_mut()
                    .filter(|shown| shown.cluster == cluster.as_str() && shown.id == id.as_str());
                shown.for_each(|shown| fill(shown, incident, now));
            }
            incidents
        })
    }
}

fn fill(shown: &mut pb::Incident, incident: &Incident, now: LogTime) {
    let rung = &incident.last.rung;
    let due = |timer| incident.due(timer).map(Into::into);
    shown.playbook = rung.playbook.to_string();
    shown.attempt = format!("step {}, attempt {} of {}", rung.step, rung.attempt, rung.attempts);
    shown.severity = incident.severity(now).to_string();
    shown.escalated = incident.escalated.map(|escalation| escalation.since.into());
    shown.unverified = incident.unverified.map(|unverified| unverified.since.into());
    shown.rto_target = due(Timer::RtoTarget);
    shown.rto_max = due(Timer::RtoMax);
    shown.target = incident.target.to_string();
    shown.step = rung.step;
    shown.step_attempt = rung.attempt;
    shown.ended = incident.last.ended.map(|(_, end)| end.as_str().to_owned()).unwrap_or_default();
    shown.first_response = due(Timer::FirstResponse);
    shown.resolution = due(Timer::Resolution);
    shown.answered = incident.response.answered;
    let missed = Timer::ALL.into_iter().filter(|timer| incident.is_overdue(*timer, now));
    shown.overdue = missed.map(|timer| timer.as_str().to_owned()).collect();
    shown.asked = incident.asked(now).iter().map(ToString::to_string).collect();
    let closing = incident.response.terms.iter().flat_map(|terms| &terms.closing);
    shown.closing = closing.map(ToString::to_string).collect();
    shown.ladder_ended = incident.has_ended(now);
}

/// Lists the `open` incidents, those of the newest `scanned` leaves, newest first, and then the
/// `unclosed` ones.
pub(super) fn all(
    view: &LeavesView,
    scanned: u64,
    open: Vec<pb::Incident>,
    unclosed: Vec<pb::Incident>,
    cluster: &str,
) -> Vec<pb::Incident> {
    let mut found: BTreeMap<(String, String), pb::Incident> = BTreeMap::new();
    let mut order: Vec<(String, String)> = Vec::new();
    let mut note = |incident: pb::Incident| {
        let key = (incident.cluster.clone(), incident.id.clone());
        let known = found.entry(key.clone()).or_insert_with(|| {
            order.push(key);
            pb::Incident { proposals: Vec::new(), tokens: Vec::new(), ..incident.clone() }
        });
        known.proposals.extend(incident.proposals);
        known.tokens.extend(incident.tokens);
        known.closed |= incident.closed;
        known.since = incident.since.or(known.since);
    };
    open.into_iter().for_each(&mut note);
    leaves::backwards(view, view.size().get(), scanned, |_, bytes| {
        if let Some(incident) = incident_of(bytes)
            && (cluster.is_empty() || incident.cluster == cluster)
        {
            note(incident);
        }
        None::<()>
    });
    unclosed.into_iter().for_each(note);
    order.into_iter().filter_map(|key| found.remove(&key)).collect()
}

fn incident_of(bytes: &[u8]) -> Option<pb::Incident> {
    let (proposal, time, tokens) = match Leaf::parse(bytes).ok()? {
        Leaf::Decision(decision) => {
            let tokens = vec![decision.token().to_string()];
            (decision.proposal, decision.time, tokens)
        }
        Leaf::Void(void) => (void.proposal, void.time, Vec::new()),
        Leaf::Act(signed) => {
            let statement = signed.statement;
            let Some(Subject::Incident(incident)) = statement.subject() else { return None };
            return Some(pb::Incident {
                id: incident.to_string(),
                cluster: statement.cluster.to_string(),
                closed: true,
                ..pb::Incident::default()
            });
        }
        Leaf::Charter(_)
        | Leaf::Outcome(_)
        | Leaf::Evidence(_)
        | Leaf::Override(_)
        | Leaf::Pause(_)
        | Leaf::Incarnation(_) => return None,
    };
    Some(pb::Incident {
        id: proposal.incident.to_string(),
        cluster: proposal.cluster.to_string(),
        since: Some(time.into()),
        proposals: vec![proposal.id().to_string()],
        tokens,
        ..pb::Incident::default()
    })
}
