//! First and cold starts (*last-copy*, *one-writer*, *progress*).

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::charter::{BudgetLine, Limited};
use quorate_attest::id::Digest;
use quorate_attest::leaf::Decision;
use quorate_attest::log_time::Span;
use quorate_attest::remediation::Class;
use quorate_attest::vote::VoteChoice;

use super::replicas::Replicas;
use crate::seed::Seed;
use crate::sim::genesis::{MEMBERS, OPERATORS, cluster};

const ONE_OPERATOR: &[&str] = &["ana", "n1", "n2", "n3", "n4", "n5"];
const FIRST: &[&str] = &["start first", "accept-loss 0"];
const COLD: &[&str] = &["start cold", "accept-loss 0"];
const LOSSY: &[&str] = &["start cold", "accept-loss 5+unknown"];

type Story = fn(&mut Replicas, &mut Vec<String>) -> Option<()>;

pub(super) fn first(chance: Seed) -> Vec<String> {
    play(chance, found)
}

pub(super) fn cold(chance: Seed) -> Vec<String> {
    play(chance, power_cuts)
}

fn play(chance: Seed, story: Story) -> Vec<String> {
    let mut replicas = Replicas::found(chance, |charter| {
        // One irreversible action a day, as `init` allows.
        let is_irreversible =
            |line: &&mut BudgetLine| line.limited == Limited::Class(Class::Irreversible);
        for line in charter.budget.iter_mut().filter(is_irreversible) {
            line.limit.period = Span::from_secs(86_400);
        }
    });
    hold_all(&mut replicas);
    let mut broken = Vec::new();
    if story(&mut replicas, &mut broken).is_none() {
        broken.push("progress: a start or the declaration after it is not decided".to_owned());
    }
    broken.extend(replicas.into_violations());
    broken
}

fn found(replicas: &mut Replicas, broken: &mut Vec<String>) -> Option<()> {
    let proposal = replicas.declaration("n1", &params("n1", FIRST, None), Span::from_secs(150));
    if replicas.put_to_vote(&proposal, &["ana", "ben", "n1", "n2", "n3", "n4"]) {
        broken.push("last-copy: the cluster is founded without the word of n5".to_owned());
    }
    drop(replicas.vote("n5", &proposal, VoteChoice::Approve));
    let failed = replicas.decisions.last()?.1.clone();
    finish(replicas, &failed, Effect::Ineffective)?;

    let again = decide(replicas, "n2", params("n2", FIRST, None), ONE_OPERATOR)?;
    finish(replicas, &again, Effect::Effective)?;
    if dead(replicas) > 0 {
        broken.push("progress: the first start leaves tombstones".to_owned());
    }
    if decide(replicas, "n1", params("n1", FIRST, None), &everybody()).is_some() {
        broken.push("last-copy: a cluster that has run is founded again".to_owned());
    }
    Some(())
}

fn power_cuts(replicas: &mut Replicas, broken: &mut Vec<String>) -> Option<()> {
    for survivor in ["n1", "n1", "n2", "n3"] {
        let start = decide(replicas, survivor, params(survivor, COLD, None), ONE_OPERATOR)?;
        finish(replicas, &start, Effect::Effective)?;
    }
    if !admits_any_disk(replicas, "n2", false)? {
        broken.push("progress: an emptied member cannot follow a cold start".to_owned());
    }
    if admits_any_disk(replicas, "n2", true)? {
        broken.push("known-data: a past cold start admits a disk that was lost since".to_owned());
    }
    if !admits_any_disk(replicas, "n3", true)? {
        broken.push("progress: a survivor's voted data still counts as rolled back".to_owned());
    }
    let mut absent = params("n1", LOSSY, None);
    absent.retain(|param| !param.starts_with("fenced n5"));
    absent.push("fenced n5 attest:power-off".to_owned());
    if decide(replicas, "n1", absent, &everybody()).is_some() {
        broken.push("last-copy: n5 is to come back, and nobody has read its disk".to_owned());
        return Some(());
    }

    let failed = decide(replicas, "n1", params("n1", COLD, None), ONE_OPERATOR)?;
    finish(replicas, &failed, Effect::Ineffective)?;
    if dead(replicas) < MEMBERS.len() - 1 || admits_any_disk(replicas, "n2", false)? {
        broken.push("last-copy: the others may join a survivor that has failed".to_owned());
    }
    let second = decide(replicas, "n2", params("n2", LOSSY, Some("n1")), &everybody())?;
    finish(replicas, &second, Effect::Effective)?;

    // This is not decided. The checkers would object.
    if let Some(revival) = decide(replicas, "n3", params("n3", COLD, None), &everybody()) {
        return finish(replicas, &revival, Effect::Effective);
    }
    replicas.live(Span::from_secs(4));
    let lossy = replicas.declaration("n3", &params("n3", LOSSY, Some("n1")), Span::from_secs(150));
    if replicas.put_to_vote(&lossy, ONE_OPERATOR) {
        broken.push("authority: one operator decides a start that gives up a member".to_owned());
    }
    let is_decided = replicas.put_to_vote(&lossy, &everybody());
    let next = replicas.decisions.last().filter(|_| is_decided)?.1.clone();
    finish(replicas, &next, Effect::Effective)?;

    // The budget of a real disaster is still there, and the same member may survive it.
    let mut disaster = params("n3", &[], Some("n1"));
    disaster.iter_mut().for_each(|param| *param = param.replace("fenced", "dead"));
    decide(replicas, "n3", disaster, &everybody()).map(drop)
}

/// Returns whether the newest start opens the gate of `member`, which `has_joined` its survivor or not.
fn admits_any_disk(replicas: &Replicas, member: &str, has_joined: bool) -> Option<bool> {
    let start = replicas.machine().state().ledger()?.history().newest_start(&cluster())?;
    let decided = start.number.get() - u64::from(!has_joined);
    Some(start.admits_any_disk(&member.parse().ok()?, decided))
}

fn everybody() -> Vec<&'static str> {
    [&OPERATORS[..], &MEMBERS[..]].concat()
}

/// Stops every member under a hold, and waits until that is known.
pub(super) fn hold_all(replicas: &mut Replicas) {
    for member in MEMBERS {
        replicas.down.insert(member.to_owned(), replicas.now);
        replicas.held.insert(member.to_owned());
    }
    replicas.live(Span::from_secs(30));
}

/// Returns the parameters of a declaration in which every other member has a signed stop.
pub(super) fn params(survivor: &str, more: &[&str], dead: Option<&str>) -> Vec<String> {
    let mut params: Vec<String> = more.iter().map(|param| (*param).to_owned()).collect();
    params.push(format!("survivor {survivor}"));
    for member in MEMBERS.into_iter().filter(|member| *member != survivor) {
        let set = if Some(member) == dead { "dead" } else { "fenced" };
        params.push(format!("{set} {member} stop:{}", Digest::of(b"hold")));
        params.push(format!("identity {member} -"));
    }
    params
}

fn decide(
    replicas: &mut Replicas,
    survivor: &str,
    params: Vec<String>,
    voters: &[&str],
) -> Option<Decision> {
    replicas.live(Span::from_secs(4));
    let proposal = replicas.declaration(survivor, &params, Span::from_secs(150));
    replicas
        .put_to_vote(&proposal, voters)
        .then(|| replicas.decisions.last())?
        .map(|it| it.1.clone())
}

fn finish(replicas: &mut Replicas, decision: &Decision, effect: Effect) -> Option<()> {
    let survivor = decision.proposal.single("survivor")?.value.as_str();
    replicas.claim(survivor, decision).ok()?;
    replicas.report(survivor, decision, Answer::Applied, effect);
    Some(())
}

fn dead(replicas: &Replicas) -> usize {
    replicas.machine().state().ledger().map_or(0, |ledger| ledger.tombstoned(&cluster()).len())
}
