//! The story of a seed: a few procedures, each of which has to end with a whole cluster (*progress*).
//!
//! Between any two steps, the coordinators may be recovered or restored. The story decides which hosts are off,
//! and makes its failovers on purpose. Declarations and rejoins are the planner's.

use std::rc::Rc;

use quorate_attest::declaration::STAYS_OFF;
use quorate_attest::remediation::Kind;
use quorate_member::host::Place;
use quorate_ops::amendment;
use quorate_proto::planner::{Operation, Service};

use super::Step;
use super::operators::{Operators, require, until};
use super::recover::text;
use super::world::{Host, MEMBERS, SurvivorOutcome};
use crate::sim::advice;
use crate::sim::genesis::{CLUSTER, OPERATORS};

const PROCEDURES_MAX: u64 = 3;

pub(super) async fn play(operators: &Operators) -> Step {
    let world = &operators.world;
    operators.await_cluster().await?;
    operators.await_service().await?;
    for _ in 0..=world.below(PROCEDURES_MAX) {
        match world.below(10) {
            0..=2 => operators.fail_over().await?,
            3..=5 => operators.lose_quorum().await?,
            6 => operators.rotate_key().await?,
            7 => operators.revoke_key().await?,
            _ => operators.move_member().await?,
        }
        operators.await_cluster().await?;
    }
    // Whatever the story was, it ends with a restore and a decision.
    operators.restore().await?;
    operators.fail_over().await?;
    operators.await_cluster().await
}

impl Operators {
    /// Ends a step. Old disks may return everywhere, and the coordinators may be lost.
    async fn interlude(&self) -> Step {
        self.release();
        self.world.rest(500, 6_000).await;
        match self.world.below(8) {
            0 => Box::pin(self.recover()).await,
            1 | 2 => Box::pin(self.restore()).await,
            _ => Ok(()),
        }
    }

    /// Waits until every member runs on its present host, and one of them takes writes.
    async fn await_cluster(&self) -> Step {
        for member in MEMBERS {
            self.await_member(&self.world.host(member)).await?;
        }
        require(self.world.writers().len() == 1, "no member takes writes")?;
        self.world.stage.note("story", "the cluster is whole");
        self.release();
        Ok(())
    }

    /// Waits until the coordinators have seen the cluster serve. Before that, they take an outage for a
    /// cluster that has never started.
    async fn await_service(&self) -> Step {
        let charter = &self.world.stage.genesis.charter.statement;
        until("the cluster serves", async || {
            let service = advice::state(&self.session, charter).await?.service();
            require(service == Service::Serves, format!("the verdict is {service:?}"))
        })
        .await
    }

    async fn await_member(&self, host: &Rc<Host>) -> Step {
        self.follow(host).await?;
        until(&format!("{} starts", host.name), async || {
            let mut views = self.world.hosts().into_iter().filter_map(|it| it.view());
            if !host.runs.get() && views.any(|view| !view.differences().is_empty()) {
                self.settle().await?;
            }
            require(host.runs.get(), "its gate stays closed")
        })
        .await
    }

    /// Returns the present host of any member but `except`.
    fn any_host(&self, except: &[&str]) -> Rc<Host> {
        let members: Vec<_> = MEMBERS.into_iter().filter(|it| !except.contains(it)).collect();
        self.world.host(self.world.pick(&members).expect("a member"))
    }

    async fn primary(&self) -> Rc<Host> {
        let hosts = MEMBERS.map(|member| self.world.host(member));
        for host in &hosts {
            self.take(host).await;
        }
        let primary = hosts.into_iter().find(|host| host.is_primary());
        self.release();
        primary.expect("a whole cluster")
    }

    async fn achieve(&self, kind: Kind, member: &str, by: &Rc<Host>, params: &[&str]) -> Step {
        let (target, params) = (format!("member:{member}"), params.iter().map(|it| (*it).into()));
        let is_effective = self.act(kind, &target, by, params.collect()).await?;
        require(is_effective, format!("{kind} {target} is not effective"))?;
        self.interlude().await
    }

    /// Promotes a standby, and brings the former primary back, perhaps on a new host.
    async fn fail_over(&self) -> Step {
        let (world, old) = (&self.world, self.primary().await);
        if world.one_in(3) {
            world.event("isolation", &old.name);
            self.achieve(Kind::IsolateMember, old.member, &old, &["gate closed"]).await?;
        }
        self.promote(old.member).await?;
        if world.one_in(3) {
            self.replace_host(old.member).await?;
        }
        self.bring_back(old.member).await
    }

    async fn promote(&self, former: &str) -> Step {
        let standby = self.any_host(&[former]);
        self.world.event("failover", format_args!("from {former} to {}", standby.name));
        self.await_member(&standby).await?;
        self.keep_off(&self.world.host(former)).await;
        self.achieve(Kind::Failover, former, &standby, &["gate closed"]).await
    }

    /// Ends the member's isolation, and gives it new data if it has none that is valid.
    async fn bring_back(&self, member: &str) -> Step {
        let (world, host) = (&self.world, self.world.host(member));
        if world.isolated.borrow().contains(member) {
            self.await_member(&self.any_primary(member).await).await?;
            self.achieve(Kind::UnisolateMember, member, &host, &[]).await?;
        }
        self.take(&host).await;
        if host.disk.borrow().as_ref().is_some_and(|disk| !disk.is_dead.get()) {
            return Ok(());
        }
        world.event("rejoin", &host.name);
        self.await_member(&self.any_primary(member).await).await?;
        let rejoin = Operation::Rejoin(member.parse().expect("a member"));
        Box::pin(self.advised(&host, |operation| (*operation == rejoin).then_some(()))).await?;
        self.keep_off(&host).await;
        host.exchange_disk(None);
        let params = advice::rejoin(member, &host.name, &host.data_folder().to_string_lossy());
        let params = Vec::from_iter(params.iter().map(String::as_str));
        self.achieve(Kind::Readmit, member, &host, &params).await
    }

    /// Returns the host of the valid primary, which is not `member`.
    async fn any_primary(&self, member: &str) -> Rc<Host> {
        let mut found = None;
        for host in MEMBERS.iter().filter(|it| **it != member).map(|it| self.world.host(it)) {
            self.take(&host).await;
            if host.is_primary() && self.world.restriction(&host).is_none() {
                found = Some(host);
            }
        }
        found.expect("a primary")
    }

    /// Gives `member` a host with a new key. The former one is left as it is.
    async fn replace_host(&self, member: &'static str) -> Step {
        let (world, key) = (&self.world, self.world.new_key());
        self.take(&world.host(member)).await;
        world.event("replacement", &world.host(member).name);
        let name = world.key_name(member);
        let mut charter = amendment::next(&self.charter.borrow()).map_err(text)?;
        if let Some(old) = charter.agent(&name).cloned() {
            charter.agent.retain(|line| *line != old);
            charter.retire_agent(&old);
        }
        let mut line = world.stage.genesis.charter.statement.agent(&name).expect("a line").clone();
        line.key = world.signer(member, key).vkey().clone();
        charter.agent.push(line);
        let signed = self.amend(amendment::finish(&charter).map_err(text)?).await?;
        self.enrol(&world.add_host(member, key, &signed)).await?;
        self.interlude().await
    }

    /// Moves any member to a new host, while it may still run on the former one.
    async fn move_member(&self) -> Step {
        let host = self.any_host(&[]);
        self.move_from(&host).await
    }

    async fn move_from(&self, host: &Rc<Host>) -> Step {
        self.take(host).await;
        let was_primary = host.is_primary();
        self.replace_host(host.member).await?;
        if was_primary && self.world.one_in(2) {
            let others = [host.member];
            return self.declare_and_regrow(self.any_host(&others)).await;
        }
        if was_primary {
            self.promote(host.member).await?;
        }
        self.bring_back(host.member).await
    }

    async fn rotate_key(&self) -> Step {
        let (world, key, host) = (&self.world, self.world.new_key(), self.any_host(&[]));
        let label = if world.one_in(3) { OPERATORS[2] } else { host.member };
        world.event("rotation", label);
        self.take(&host).await;
        let (name, new) = (world.key_name(label), world.signer(label, key));
        let draft = amendment::rotate_key(&self.charter.borrow(), name.as_str(), new.vkey());
        let signed = self.amend(draft.map_err(text)?).await?;
        if label == host.member {
            host.power_off().await;
            host.key.set(key);
            host.pin.replace(signed);
            host.machine.switch(true).await;
        } else {
            self.third_key.set(key);
        }
        self.interlude().await
    }

    /// Revokes an agent's key, and later replaces its host.
    async fn revoke_key(&self) -> Step {
        let host = self.any_host(&[]);
        self.world.event("revocation", &host.name);
        self.take(&host).await;
        let name = self.world.key_name(host.member);
        let mut draft = amendment::next(&self.charter.borrow()).map_err(text)?;
        draft.agent.retain(|line| *line.key.name() != name);
        self.amend(amendment::finish(&draft).map_err(text)?).await?;
        host.is_revoked.set(true);
        self.interlude().await?;
        self.move_from(&host).await
    }

    async fn lose_quorum(&self) -> Step {
        self.declare_and_regrow(self.any_host(&[])).await
    }

    /// Declares all members dead but a survivor, makes another choice if that fails, and rejoins the others.
    async fn declare_and_regrow(&self, mut survivor: Rc<Host>) -> Step {
        let (world, mut failed) = (&self.world, Vec::new());
        loop {
            let mut others = Vec::new();
            for member in MEMBERS.into_iter().filter(|it| *it != survivor.member) {
                let host = world.host(member);
                self.take(&host).await;
                let has_data = host.disk.borrow().is_some();
                others.extend((has_data && !failed.contains(&member)).then_some(host));
            }
            let next = world.pick(&others).filter(|_| world.one_in(2));
            let fates = [
                SurvivorOutcome::Works,
                SurvivorOutcome::FailsBeforeStart,
                SurvivorOutcome::FailsAfterStart,
            ];
            world.fate.set(
                world.pick(&fates).filter(|_| next.is_some()).unwrap_or(SurvivorOutcome::Works),
            );
            self.declare(&survivor, !failed.is_empty()).await?;
            let Some(next) = next else { break };
            survivor.power_off().await;
            failed.push(survivor.member);
            survivor = next;
            self.interlude().await?;
        }
        self.interlude().await?;
        for member in MEMBERS.into_iter().filter(|it| *it != survivor.member) {
            if world.one_in(4) {
                self.replace_host(member).await?;
            }
            self.bring_back(member).await?;
        }
        Ok(())
    }

    /// Powers off every host but that of `survivor`, and executes the declaration that is then advised.
    async fn declare(&self, survivor: &Rc<Host>, is_second: bool) -> Step {
        let (world, fate) = (&self.world, self.world.fate.get());
        let kind = if is_second { "second-choice" } else { "declaration" };
        world.event(kind, format_args!("{}: {fate:?}", survivor.name));
        let mut params = Vec::new();
        // Both are true: `keep_off` lasts until the action has ended.
        let how = if survivor.member == MEMBERS[1] { "power-off" } else { STAYS_OFF };
        params.extend(is_second.then(|| "accept-loss unknown".to_owned()));
        for member in MEMBERS.into_iter().filter(|it| *it != survivor.member) {
            let host = world.host(member);
            self.keep_off(&host).await;
            let identity = Place::look(&host.place()).expect("a directory").identity();
            let identity = identity.filter(|_| world.one_in(2));
            let identity = identity.map_or("-".to_owned(), |it| it.to_string());
            params.push(format!("identity {member} {identity}"));
        }
        let accept = |operation: &Operation| {
            let Operation::Declare(declare) = operation else { return None };
            // For a few seconds, the agent of a host that is off still counts as live.
            advice::declaration(declare, how)
                .filter(|_| declare.survivor.as_str() == survivor.member)
        };
        params.extend(Box::pin(self.advised(survivor, accept)).await?);
        let target = format!("cluster:{CLUSTER}");
        let is_effective = self.act(Kind::DeclareDead, &target, survivor, params).await?;
        require(
            is_effective || fate != SurvivorOutcome::Works,
            format!("{} does not survive", survivor.name),
        )
    }
}
