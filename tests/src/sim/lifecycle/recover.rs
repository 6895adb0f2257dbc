//! Backups, restores, recoveries and settlements, by the functions behind `quorate recover`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;

use quorate_attest::history::History;
use quorate_attest::incarnation::Release;
use quorate_attest::remediation::Kind;
use quorate_node::gate::GateState;
use quorate_node::log::trust::Testimony;
use quorate_node::voter::vote::Guard;
use quorate_ops::audit;
use quorate_ops::failure::Failure;
use quorate_ops::incarnation::{self, Collect, IncarnationPlan, Known};
use quorate_ops::settle::{self, AgentSurvey};
use quorate_ops::signing::Signer;
use quorate_platform::key_file;

use super::Step;
use super::operators::{Operators, SIGNERS, require, until};
use super::world::{COORDINATORS, Host, MEMBERS, World};
use crate::sim::advice::session;
use crate::sim::genesis::{OPERATORS, cluster, secret, seed_of};
use crate::sim::party::Party;

pub(super) fn text(failure: Failure) -> String {
    failure.message.clone()
}

fn file(world: &World, name: &str) -> PathBuf {
    world.stage.genesis.agent_folder("operators").join(name)
}

/// Exports the certified log at random moments, for ever. Some are in the middle of an action.
pub(super) async fn back_up(world: &World, party: &Party) {
    let session = session(party);
    loop {
        let mut export = Vec::new();
        let mut write = |bytes: &[u8]| {
            export.extend_from_slice(bytes);
            Ok(())
        };
        if let Ok(size) = audit::export_to(&session, &mut write).await {
            let number = world.backups.borrow().len();
            let path = file(world, &format!("backup-{number}"));
            std::fs::write(&path, export).expect("a file");
            world.backups.borrow_mut().push(path);
            world.event("backup", format_args!("{number} with {size} leaves"));
        }
        world.rest(2_000, 30_000).await;
    }
}

/// Returns the testimonies of `hosts`, from the copies of their state.
fn survey(hosts: &[Rc<Host>]) -> AgentSurvey {
    let testimony = |host: &Rc<Host>| {
        let state = GateState::read_any(&GateState::path(&host.agent_folder())).ok()?;
        Some((host.name.clone(), Testimony::of_stored(&state.pinned).ok()?))
    };
    let mut survey = AgentSurvey::default();
    survey.heard = hosts.iter().filter_map(testimony).collect();
    survey
}

impl Operators {
    /// Loses some coordinators and recovers on the others, perhaps twice in a row.
    pub(super) async fn recover(&self) -> Step {
        let world = &self.world;
        let witness = self.witness().await?;
        let mut source = None;
        loop {
            let roster: Vec<u64> = self.charter.borrow().node_ids().collect();
            let first = world.pick(&roster).expect("a coordinator");
            let mut survivors = roster.clone();
            survivors.retain(|id| *id == first || world.one_in(3));
            let kind = if source.is_some() { "second-recovery" } else { "recovery" };
            world.event(kind, format_args!("on {survivors:?}"));
            self.stop_coordinators().await;
            let lost = roster.into_iter().filter(|id| !survivors.contains(id));
            world.lost_coordinators.borrow_mut().extend(lost);
            let mut heard = world.hosts();
            heard.retain(|host| host.name == witness.name || world.one_in(2));
            let files = self.collect(&survivors, source, Some(&witness))?;
            self.begin(&survivors, &files, &heard, &Release::default()).await?;
            if !world.one_in(3) {
                break;
            }
            world.rest(0, 3_000).await;
            let kept = file(world, "kept.collection");
            std::fs::copy(&files[0], &kept).expect("a copy");
            source = Some(kept);
        }
        self.resume(&witness).await
    }

    /// Loses every coordinator's disk, and restores any earlier backup.
    pub(super) async fn restore(&self) -> Step {
        let world = &self.world;
        let Some(backup) = world.pick(&world.backups.borrow()) else { return Ok(()) };
        let witness = self.witness().await?;
        self.stop_coordinators().await;
        world.lost_coordinators.take();
        for id in COORDINATORS {
            drop(std::fs::remove_dir_all(world.stage.genesis.config(id).data_dir));
        }
        let first = world.pick(&COORDINATORS).expect("a coordinator");
        let mut survivors = COORDINATORS.to_vec();
        survivors.retain(|id| *id == first || world.one_in(2));
        let name = backup.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let files = self.collect(&survivors, Some(backup), None)?;
        let release = Release { survivor_destroyed: true, ..Release::default() };

        let log = incarnation::Log::read(&files[0]).map_err(text)?.export.history;
        // Gates ask only the agents that the restored charter names.
        let is_asked = log.charter().agent(&world.key_name(witness.member)).is_some();
        let is_blind = is_asked && world.one_in(2);
        let mut heard = world.hosts();
        heard.retain(|host| if host.name == witness.name { !is_blind } else { world.one_in(3) });
        let names: Vec<_> = heard.iter().map(|host| host.name.as_str()).collect();
        let kind = if is_blind { "restore-unsettled" } else { "restore" };
        world.event(kind, format_args!("{name} on {survivors:?}, with {names:?}"));
        // The signers attest that a silent agent's member is stopped, or was not promoted.
        let mut stopped = world.hosts();
        stopped
            .retain(|it| it.is_primary() && it.machine.is_on.get() && !names.contains(&&*it.name));
        for host in &stopped {
            self.keep_off(host).await;
        }
        if is_blind {
            // No gate of the same member would ask the witness, so those hosts stay off.
            for host in world.hosts().iter().filter(|it| it.member == witness.member) {
                if host.name != witness.name {
                    self.keep_off(host).await;
                }
            }
            world.is_unsettled.set(true);
        }
        self.begin(&survivors, &files, &heard, &release).await?;
        witness.machine.switch(true).await;
        for host in stopped.iter().filter(|it| !it.is_replaced.get()) {
            host.machine.switch(true).await;
        }
        self.resume(&witness).await
    }

    /// Returns a host whose agent has verified the whole log, and which stays as it is.
    async fn witness(&self) -> Step<Rc<Host>> {
        let mut hosts = Vec::from(MEMBERS.map(|member| self.world.host(member)));
        hosts.retain(|host| !host.is_revoked.get());
        let host = self.world.pick(&hosts).expect("a host");
        self.follow(&host).await?;
        Ok(host)
    }

    async fn stop_coordinators(&self) {
        for machine in &self.world.coordinators {
            machine.take().await;
        }
        for machine in &self.world.coordinators {
            machine.is_on.set(false);
        }
        self.world.rest(100, 3_000).await;
    }

    fn collect(
        &self,
        survivors: &[u64],
        source: Option<PathBuf>,
        witness: Option<&Host>,
    ) -> Step<Vec<PathBuf>> {
        let collect = |id: &u64| {
            let out = file(&self.world, &format!("{id}.collection"));
            let mut request =
                Collect { config: self.world.stage.genesis.config_path(*id), ..Collect::default() };
            request.heads.extend(witness.map(|host| GateState::path(&host.agent_folder())));
            (request.source, request.out) = (source.clone(), Some(out.clone()));
            incarnation::collect(&request).map_err(|why| format!("collect: {}", why.message))?;
            Ok(out)
        };
        survivors.iter().map(collect).collect()
    }

    /// Plans, signs and applies a new incarnation, and starts its coordinators.
    async fn begin(
        &self,
        survivors: &[u64],
        files: &[PathBuf],
        heard: &[Rc<Host>],
        release: &Release,
    ) -> Step {
        let (world, genesis) = (&self.world, &self.world.stage.genesis);
        let plan =
            self.plan(files, heard, release).map_err(|it| format!("plan: {}", it.message))?;
        world.begin_incarnation(plan.charter());
        for line in settle::describe(plan.charter()) {
            world.stage.note("operator", format_args!("settles {}", without_folder(world, &line)));
        }
        let log = files.iter().find(|path| path.ends_with(&plan.report().source));
        for id in survivors {
            let applied =
                incarnation::apply(&plan, log.map(PathBuf::as_path), &genesis.config_path(*id));
            applied.map_err(|why| format!("apply: {}", why.message))?;
        }
        self.charter.replace(plan.charter().clone());
        for id in survivors {
            world.coordinator(*id).switch(true).await;
        }
        world.coordinators.iter().for_each(|machine| machine.is_taken.set(false));
        for client in [&self.session.client, &self.party.client] {
            client.restrict(|id| survivors.contains(&id));
        }
        Ok(())
    }

    fn plan(
        &self,
        files: &[PathBuf],
        heard: &[Rc<Host>],
        release: &Release,
    ) -> Result<IncarnationPlan, Failure> {
        let world = &self.world;
        let mut signers = Vec::new();
        for label in SIGNERS {
            let (path, key) = (file(world, &format!("{label}.pem")), seed_of(label));
            if !path.exists() {
                key_file::create(&path, &secret(key), world.signer(label, key).vkey())?;
            }
            signers.push((Signer::open(&path)?, Guard::beside(&path)));
        }
        let first = &world.stage.genesis.charter.statement;
        let mut plan = incarnation::plan(files, "coordinators were lost", Some(first))?;
        let known = Known {
            survey: survey(heard),
            pinned: world.one_in(2).then(|| self.charter.borrow().clone()),
            incarnation: plan.highest_signed(&signers[0].1, release)?,
        };
        plan.settle(files, &known)?;
        signers.iter().try_for_each(|(signer, guard)| plan.sign(signer, guard, release))?;
        Ok(plan)
    }

    /// Settles what is still open, ends the action that the kept log had under way, and checks the keys.
    async fn resume(&self, witness: &Rc<Host>) -> Step {
        let world = &self.world;
        self.follow(witness).await?;
        if world.is_unsettled.get() {
            world.rest(3_000, 15_000).await;
            if world.one_in(2) {
                self.abandon(witness).await?;
            }
            self.settle().await?;
            world.is_unsettled.set(false);
        }
        self.abandon(witness).await?;
        self.check_keys(witness).await?;
        self.release();
        Ok(())
    }

    async fn abandon(&self, witness: &Rc<Host>) -> Step {
        let history = self.follow(witness).await?;
        let Some(slot) = history.cluster(&cluster()).and_then(|it| it.slot()) else {
            return Ok(());
        };
        self.world.event("abandon", format_args!("{} {}", slot.token, slot.kind));
        let target = format!("decision:{}", slot.token.number);
        let params = ["stopped finished".to_owned()];
        // Its executor may report the outcome first.
        let is_free = async {
            let has_slot =
                |it: &History| it.cluster(&cluster()).is_some_and(|it| it.slot().is_some());
            while witness.view().is_none_or(|view| view.history().is_none_or(has_slot)) {
                self.world.rest(500, 1_000).await;
            }
        };
        tokio::select! {
            biased;
            ended = self.decide(Kind::Abandon, &target, &[], &params) => ended.map(drop)?,
            () = is_free => {}
        }
        self.world.rest(500, 1_000).await;
        Ok(())
    }

    /// Settles the differences of the agents that run.
    pub(super) async fn settle(&self) -> Step {
        let (world, charter) = (&self.world, self.charter.borrow().clone());
        let read = async || settle::read(&self.session, &charter).await.map_err(text);
        let replay = until("settle", read).await?;
        let mut heard = world.hosts();
        heard.retain(|host| host.is_reachable());
        let (_, amendment) = settle::amendment(&replay, &survey(&heard)).map_err(text)?;
        let Some(amendment) = amendment else { return Ok(()) };
        require(world.writers().len() <= 1, "the signers cannot attest to one writer")?;
        let lines = settle::describe(&amendment).join("; ");
        world.event("settlement", without_folder(world, &lines));
        self.amend(amendment).await.map(drop)
    }

    /// Checks that the charter lists exactly the keys that were neither replaced, rotated nor revoked.
    async fn check_keys(&self, witness: &Rc<Host>) -> Step {
        let (world, history) = (&self.world, self.follow(witness).await?);
        let hosts = MEMBERS.map(|member| world.host(member));
        let agents =
            hosts.iter().filter(|it| !it.is_revoked.get()).map(|it| (it.member, it.key.get()));
        let operators = SIGNERS.map(|label| (label, seed_of(label)));
        let valid = agents.chain(operators).chain([(OPERATORS[2], self.third_key.get())]);
        let valid: BTreeSet<_> =
            valid.map(|(it, key)| world.signer(it, key).vkey().to_string()).collect();
        let charter = history.charter();
        let listed = charter.agent.iter().map(|it| &it.key);
        let listed = listed.chain(charter.operator.iter().map(|it| &it.key));
        for key in
            listed.map(ToString::to_string).collect::<BTreeSet<_>>().symmetric_difference(&valid)
        {
            world.stage.violated("no-forgetting", format!("the charter is wrong about {key}"));
        }
        Ok(())
    }
}

/// Removes the name of the temporary folder, which differs between runs.
fn without_folder(world: &World, text: &str) -> String {
    let host = world.host(MEMBERS[0]);
    text.replace(&*host.folder.parent().expect("a folder").to_string_lossy(), "")
}
