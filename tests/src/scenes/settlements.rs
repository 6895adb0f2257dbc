//! A settlement restores what a member's return depends on, and revives nothing that was lifted
//! (*no-forgetting*, *progress*). Verifiers, drafts, guards and the ledger are the product's.

use quorate_attest::agent_statement::Effect;
use quorate_attest::charter::Settlement;
use quorate_attest::id::{ClusterId, Digest, JournalInstance, Nonce};
use quorate_attest::leaf::{CanonicalLeaf, Leaf};
use quorate_attest::log_time::Span;
use quorate_attest::offline_start::StartRequest;
use quorate_attest::operator_statement::{Act, ActKind};
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signatures;
use quorate_attest::vote::VoteChoice;
use quorate_core::Ledger;
use quorate_node::log::trust::{Accounts, Trust};
use quorate_node::voter::vote::Guard;
use quorate_world::{CLUSTER, World, note_signer};

use super::restored::CLOSED;
use crate::seed::Seed;

pub(super) fn play(_: Seed) -> Vec<String> {
    let checks = [
        lost_lift,
        repeated_tombstone,
        lost_absence,
        lost_number,
        abandoned_join,
        abandoned_last_join,
        late_join_report,
        late_declaration_report,
        twice_restored_declaration,
        kept_survivor,
        lifted_isolation,
        lost_enrolment,
        missed_settlement,
        missed_amendment,
    ];
    checks.iter().filter_map(|check| check()).map(str::to_owned).collect()
}

fn cluster() -> ClusterId {
    CLUSTER.parse().expect("a cluster")
}

fn declare_n1(world: &mut World) {
    world.declare("n1", "n1", &[("n2", Digest::of(b"the old disk"))]);
    world.finish("n1", Effect::Effective);
}

/// Decides on n3 as the second choice after n1.
fn choose_n3(world: &mut World) {
    let mut params = vec!["survivor n3".to_owned(), "accept-loss unknown".to_owned()];
    for (how, id) in [("dead", "n1"), ("fenced", "n2"), ("fenced", "n4")] {
        params.extend([format!("{how} {id} attest:power-off"), format!("identity {id} -")]);
    }
    world.declare_as(&["n3"], &params.iter().map(String::as_str).collect::<Vec<_>>());
}

/// Restores `world`, and settles it with `agent`.
fn restore(world: &mut World, agent: &Trust) {
    let accounts = Accounts { has_ended: true, ..Accounts::default() };
    let draft = world.draft(&[("an agent", agent)], accounts);
    world.restore(2);
    world.settle(&draft.settlement);
}

/// Returns whether `agent` has a difference with `world` once it follows that log.
fn reopens(world: &World, mut agent: Trust) -> bool {
    world.show(&mut agent).expect("its operators signed the incarnation");
    !agent.view().differences().is_empty()
}

fn ledger(world: &World) -> Ledger {
    let mut leaves = world.leaves.iter().map(|it| CanonicalLeaf::parse(it).expect("a leaf"));
    let first = leaves.next().expect("a charter");
    let mut ledger = Ledger::found(&first, Signatures::Trust).expect("a first charter");
    for leaf in leaves {
        ledger.append(&leaf, Signatures::Trust).expect("a lawful leaf");
    }
    ledger
}

/// An isolation is imposed and lifted after the backup. A silent agent saw only the first change.
fn lost_lift() -> Option<&'static str> {
    let (mut lost, mut restored) = (World::new(), World::new());
    lost.carry_out(Kind::IsolateMember, "member:n3", "n1", CLOSED);
    let silent = lost.trust();
    lost.carry_out(Kind::UnisolateMember, "member:n3", "n3", &[]);
    restore(&mut restored, &lost.trust());
    reopens(&restored, silent).then_some("no-forgetting: a lifted isolation comes back")
}

/// A new declaration gets the number of a settled one. A silent agent knows of a lost readmission.
fn repeated_tombstone() -> Option<&'static str> {
    let (mut lost, mut restored) = (World::new(), World::new());
    declare_n1(&mut lost);
    restore(&mut restored, &lost.trust());
    lost.carry_out(Kind::Readmit, "member:n2", "n2", &["member n2", "host h2", "directory /new"]);
    choose_n3(&mut restored);
    restored.finish("n3", Effect::Effective);
    reopens(&restored, lost.trust())
        .then_some("no-forgetting: a lost readmission outweighs a later tombstone")
}

/// A declaration is lost. A second choice needs to know whose disk each tombstone covers.
fn lost_absence() -> Option<&'static str> {
    let (mut lost, mut restored) = (World::new(), World::new());
    declare_n1(&mut lost);
    restore(&mut restored, &lost.trust());
    (restored.history.registers(&cluster()) != lost.history.registers(&cluster()))
        .then_some("no-forgetting: the settlement restores only a part of the declaration")
}

/// The new log reaches the number of a lost declaration. Readings take their numbers from the history,
/// and one below the survivor's is left out of the loss.
fn lost_number() -> Option<&'static str> {
    let (mut lost, mut restored) = (World::new(), World::new());
    declare_n1(&mut lost);
    restore(&mut restored, &lost.trust());
    let stopped_at = restored.history.newest_decision(&cluster());
    let params = ["member n2", "host h2", "directory /new"];
    restored.carry_out(Kind::Readmit, "member:n2", "n2", &params);
    let survivor = restored.history.cluster(&cluster())?.standing.survivor.as_ref()?;
    (restored.history.number_of(&cluster(), survivor.token) > Some(stopped_at))
        .then_some("honest-outcome: a lost declaration outdates a member that stopped after it")
}

/// Decides that `member` joins on a new directory.
fn begin_join(mut world: World, member: &str) -> World {
    let params = [&format!("member {member}"), "host h2", "directory /new", "method join"];
    let proposal = world.proposal(Kind::Readmit, &format!("member:{member}"), &[member], &params);
    world.decide(&proposal, None);
    world
}

/// The backup ends within the join of a new host, and that action is given up before the settlement.
fn abandoned_join() -> Option<&'static str> {
    let [mut lost, mut restored] =
        [World::new(), World::new()].map(|world| begin_join(world, "n2"));
    let behind = lost.trust();
    lost.finish("n2", Effect::Effective);
    restored.restore(2);
    restored.finish("n2", Effect::Ineffective);
    if reopens(&restored, behind) {
        return Some("no-forgetting: a readmission that nobody saw succeed comes back");
    }
    (!reopens(&restored, lost.trust()))
        .then_some("no-forgetting: a member that has joined stays dead")
}

/// The abandoned join is that of the last dead member, which ends the declaration.
fn abandoned_last_join() -> Option<&'static str> {
    let [mut lost, mut restored] = [World::new(), World::new()].map(|mut world| {
        declare_n1(&mut world);
        for member in ["n2", "n3"] {
            world = begin_join(world, member);
            world.finish(member, Effect::Effective);
        }
        begin_join(world, "n4")
    });
    lost.finish("n4", Effect::Effective);
    restored.restore(2);
    restored.finish("n4", Effect::Ineffective);
    restored.settle(&restored.draft(&[("n4", &lost.trust())], Accounts::default()).settlement);
    (restored.history.registers(&cluster()) != lost.history.registers(&cluster()))
        .then_some("no-forgetting: a cluster that has grown back keeps its survivor")
}

/// The backup ends within a join, whose report arrives again. The member was declared dead after it.
fn late_join_report() -> Option<&'static str> {
    let [mut lost, mut restored] =
        [World::new(), World::new()].map(|world| begin_join(world, "n2"));
    lost.finish("n2", Effect::Effective);
    declare_n1(&mut lost);
    restored.restore(2);
    restored.finish("n2", Effect::Effective);
    restored.settle(&restored.draft(&[("n1", &lost.trust())], Accounts::default()).settlement);
    let is_dead = ledger(&restored).tombstoned(&cluster()).iter().any(|it| it.as_str() == "n2");
    (!is_dead).then_some("no-forgetting: an earlier join outweighs a lost declaration")
}

/// The backup ends within a declaration, whose report arrives late. The lost log chose again.
fn late_declaration_report() -> Option<&'static str> {
    let [mut lost, mut restored] = [World::new(), World::new()].map(|mut world| {
        world.declare_dead("n1");
        world
    });
    lost.finish("n1", Effect::Ineffective);
    choose_n3(&mut lost);
    restored.restore(2);
    restored.finish("n1", Effect::Effective);
    restored.settle(&restored.draft(&[("n3", &lost.trust())], Accounts::default()).settlement);
    let survivor =
        restored.history.cluster(&cluster()).and_then(|it| it.standing.survivor.as_ref());
    (survivor.is_none_or(|it| it.member.as_str() != "n3"))
        .then_some("no-forgetting: the first survivor outweighs the second choice")
}

/// Restores twice a backup that ends within a declaration. Its report reaches only the first restore.
fn two_restores() -> [World; 2] {
    let [mut first, mut second] = [World::new(), World::new()].map(|mut world| {
        world.declare_dead("n1");
        world
    });
    first.restore(2);
    first.finish("n1", Effect::Effective);
    second.restore(3);
    second.finish("n1", Effect::Ineffective);
    [first, second]
}

fn kept_survivor() -> Option<&'static str> {
    let [first, mut second] = two_restores();
    let draft = |world: &World, accounts| world.draft(&[("n1", &first.trust())], accounts);
    let mut accounts = Accounts::default();
    let findings = draft(&second, Accounts::default()).findings;
    accounts.keep.extend(findings.into_iter().map(|it| it.difference.subject));
    second.settle(&draft(&second, accounts).settlement);
    let is_open = !draft(&second, Accounts::default()).findings.is_empty();
    is_open.then_some("progress: the operators cannot keep the log's survivor")
}

fn twice_restored_declaration() -> Option<&'static str> {
    let [first, mut second] = two_restores();
    second.settle(&second.draft(&[("n1", &first.trust())], Accounts::default()).settlement);
    let survivor = second.history.cluster(&cluster()).and_then(|it| it.standing.survivor.as_ref());
    survivor.is_none_or(|it| !it.runs).then_some("no-forgetting: a survivor's start is forgotten")
}

/// The backup has an isolation whose end is lost.
fn lifted_isolation() -> Option<&'static str> {
    let [mut lost, mut restored] = [World::new(), World::new()].map(|mut world| {
        world.carry_out(Kind::IsolateMember, "member:n3", "n1", CLOSED);
        world
    });
    lost.carry_out(Kind::UnisolateMember, "member:n3", "n3", &[]);
    restore(&mut restored, &lost.trust());
    let is_out = ledger(&restored).outages().of(&cluster(), restored.now).next().is_some();
    is_out.then_some("progress: a member whose isolation is lifted does not count for the floors")
}

/// The backup has enrolled a journal, which the lost leaves may have replaced.
fn lost_enrolment() -> Option<&'static str> {
    let (mut world, agent) = (World::new(), note_signer("agent", "n1").vkey().name().clone());
    let subject = format!("{agent}+{}", JournalInstance::from_bytes([1; 16]));
    let act = Act {
        origin: world.origin(),
        epoch: world.history.epoch(),
        cluster: cluster(),
        act: ActKind::Enrol,
        subject: subject.parse().expect("a word"),
        evidence: Vec::new(),
        reason: "a new journal".parse().expect("a sentence"),
        expires: world.now.saturating_add(Span::from_secs(60)),
        nonce: Nonce::from_bytes([1; 16]),
    };
    world.append(&Leaf::Act(note_signer("operator", "ana").signed(act)));
    world.restore(2);
    ledger(&world).enrolled(&agent).map(|_| "progress: only the backup's journal may claim")
}

/// Restores a backup that lacks n2's move to a new directory. Returns it with the pending settlement.
fn lost_readmission() -> (World, Settlement) {
    let (mut lost, mut restored) = (World::new(), World::new());
    declare_n1(&mut lost);
    lost.carry_out(Kind::Readmit, "member:n2", "n2", &["member n2", "host h2", "directory /new"]);
    restored.restore(2);
    let draft = restored.draft(&[("n1", &lost.trust())], Accounts::default());
    (restored, draft.settlement)
}

/// Enacts a charter that is no settlement.
fn amend(world: &mut World) {
    let mut next = world.next_charter();
    next.drop_settlement();
    world.enact(next, &["ana", "ben"].map(|id| note_signer("operator", id)));
}

/// An operator approves a declaration that lists n2, and the `missed` amendments end it undecided.
/// Returns whether that operator, shown the whole log, signs a permit for a gate that saw none of them.
fn signs_permit(mut world: World, missed: impl FnOnce(&mut World)) -> bool {
    let (member, nonce) = ("n2".parse().expect("a member"), Nonce::from_bytes([1; 16]));
    let request = StartRequest::new(&world.history, &cluster(), &member, nonce);
    let mut params = vec!["survivor n1".to_owned()];
    for id in ["n2", "n3", "n4"] {
        params.extend([format!("fenced {id} attest:power-off"), format!("identity {id} -")]);
    }
    let params: Vec<&str> = params.iter().map(String::as_str).collect();
    let target = format!("cluster:{CLUSTER}");
    let declaration = world.proposal(Kind::DeclareDead, &target, &["n1"], &params);
    let folder = tempfile::tempdir().expect("a folder");
    let (guard, ana) = (Guard::beside(&folder.path().join("ana")), note_signer("operator", "ana"));
    guard.sign_vote_on(&ana, &declaration, VoteChoice::Approve).expect("a vote");
    missed(&mut world);
    guard.sign_permit(&ana, &request, Some(&world.history), world.now).is_ok()
}

/// A gate misses the settlement of its member's readmission, which a later amendment may hide.
fn missed_settlement() -> Option<&'static str> {
    let signs = |is_hidden: bool| {
        let (world, settlement) = lost_readmission();
        signs_permit(world, |world| {
            world.settle(&settlement);
            if is_hidden {
                amend(world);
            }
        })
    };
    (signs(false) || signs(true))
        .then_some("no-forgetting: a gate that missed a settled readmission gets a permit")
}

/// A gate knows the settlement, and misses only an ordinary amendment.
fn missed_amendment() -> Option<&'static str> {
    let (mut world, settlement) = lost_readmission();
    world.settle(&settlement);
    (!signs_permit(world, amend))
        .then_some("progress: a gate that missed an ordinary amendment gets no permit")
}
