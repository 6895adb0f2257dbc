//! Operators who declare members dead, and then try again with another survivor, which must be refused while the first
//! one lives (*one-survivor*).

use std::rc::Rc;

use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_platform::identity::Role;

use super::genesis::MEMBERS;
use super::party::Party;
use super::stage::{Phase, Stage};
use crate::seed::Seed;

/// One in this many runs has a declaration, after which few members are left to act.
pub const RUNS_ONE_IN: u64 = 3;

/// Declares, and has all operators approve.
pub async fn work(stage: Rc<Stage>, mut chance: Seed) -> turmoil::Result {
    let person = |label| Party::new(&stage, Role::Operator, label, Seed::fixed(chance.number()));
    let people: Vec<Party> = stage.genesis.operators().into_iter().map(person).collect();
    people[0].rest(8_000, 20_000).await;
    let mut others = MEMBERS[1..].iter().cycle();
    while stage.phase() == Phase::Storm {
        let another = if stage.declared.get().is_some() { others.next() } else { None };
        let proposal = declaration(&people[0], another.unwrap_or(&MEMBERS[0]));
        if people[0].open(proposal.clone()).await {
            for person in &people {
                person.vote(&proposal, VoteChoice::Approve).await;
            }
        }
        people[0].rest(3_000, 9_000).await;
    }
    Ok(())
}

/// Returns a declaration in which the operators attest that all members but the survivor are off.
fn declaration(by: &Party, survivor: &str) -> Proposal {
    let others = || MEMBERS.iter().filter(|member| **member != survivor);
    let fenced = others().map(|member| format!("fenced {member} attest:power-off"));
    let identities = others().map(|member| format!("identity {member} -"));
    let params: Vec<String> =
        fenced.chain(identities).chain([format!("survivor {survivor}")]).collect();
    let params: Vec<&str> = params.iter().map(String::as_str).collect();
    by.draft(Kind::DeclareDead, "cluster:east", &[survivor], &params)
}
