//! The seat's part: starts an empty voter under a dead member's id and removes the other dead ids.
//!
//! The directory is marked with its readmission while still empty, so that the gate can distinguish
//! it from the old disk, which it refuses for ever (*dead-stays-dead*).

use std::fs::File;
use std::io::{self, Write as _};

use quorate_platform::file;
use tokio::time::Instant;

use super::super::LedgerAdapter;
use super::super::cluster::{Cluster, ask};
use super::super::judge::floor;
use super::act::{Declaration, Seat};
use super::survivor::{left, until};
use super::{ASK, CHANGE, Declare, POLL};
use crate::action::{Action, Execution, Order, Precondition};
use crate::member::wait::Wait;
use crate::remediations::rejoin::place::open_gate;

impl LedgerAdapter {
    pub(super) async fn seat(
        &self,
        declare: &Declare,
        declared: &Declaration,
        seat: &Seat,
        action: &Action,
        order: &Order,
    ) -> Execution {
        let end = Instant::now() + order.deadline;
        let now = self.measured(declare, declared, ASK).await;
        let mut conditions = self.before(declared, declared.ended(), &now, ASK).await;
        conditions.extend(declare.place_is(action));
        if let Err(why) = Precondition::require(&conditions) {
            return Execution::refused(why);
        }
        if let Err(error) = open_gate(&declare.place, action, order.token) {
            return Execution::failed(format!("cannot mark the directory: {error}"));
        }
        match order.unless_abandoned(self.sit(declare, declared, seat, end)).await {
            Some(Ok(())) => Execution::applied("seated; every other dead id has left"),
            Some(Err(stuck)) => stuck,
            None => declare.abandoned().await,
        }
    }

    async fn sit(
        &self,
        declare: &Declare,
        declared: &Declaration,
        seat: &Seat,
        end: Instant,
    ) -> Result<(), Execution> {
        let id = declared.ids.get(&seat.member).copied();
        let id = id.ok_or_else(|| Execution::failed("no `node-id` of the seat"))?;
        declare.furnish(id).map_err(Execution::failed)?;
        let started = declare.supervisor.start().await;
        let running = started.map_err(Execution::failed)?;
        loop {
            let now = ask(&self.nodes, self.caller, left(end)).await;
            if led(&now, &declared.survivor, &seat.member) {
                break;
            }
            if !declare.still(running) {
                return Err(Execution::failed("the seat's process ended during its start"));
            }
            self.wait(end, "survivor and seat have no leader within the deadline").await?;
        }
        for id in declared.leaving() {
            self.take_out(id, end).await?;
        }
        Ok(())
    }

    /// Calls `LeaveCluster` at the leader until no responding node lists the id. The call also reports success for
    /// unknown ids, and for removals without effect.
    pub(super) async fn take_out(&self, id: u64, end: Instant) -> Result<(), Execution> {
        let (mut is_asked, mut why) = (false, format!("{id} is still a member"));
        loop {
            let now = ask(&self.nodes, self.caller, left(end)).await;
            if let Some((leader, says)) = now.leader() {
                if now.live().all(|(_, says)| says.id == id || !says.retains(id)) {
                    return Ok(());
                }
                let floor = floor(&says.members, Some(id), &now);
                if !floor.holds() {
                    why = format!("{id} stays: quorum-floor: {}", floor.fact);
                }
                if floor.holds() && !is_asked && says.retains(id) {
                    let said = leader.client.leave(id, until(end, CHANGE)).await;
                    is_asked = said.is_ok_and(|said| said.success);
                }
            }
            self.wait(end, &why).await?;
        }
    }

    async fn wait(&self, end: Instant, what: &str) -> Result<(), Execution> {
        Wait::until(end, POLL).again_or(Execution::unknown(what)).await
    }
}

/// Whether both answer and name one leader.
fn led(now: &Cluster<'_>, survivor: &str, seat: &str) -> bool {
    now.of(survivor).is_some() && now.of(seat).is_some() && now.leader().is_some()
}

impl Declare {
    /// Reads the id of the node in the data directory.
    pub(super) fn id_on_disk(&self) -> Option<u64> {
        let text = file::read_text(self.copies.data_dir.join("node_id"), file::LINE_BYTES_MAX);
        text.ok()?.trim().parse().ok()
    }

    /// Puts the id into the empty directory.
    fn furnish(&self, id: u64) -> io::Result<()> {
        let mut file = File::create_new(self.copies.data_dir.join("node_id"))?;
        file.write_all(id.to_string().as_bytes())?;
        file.sync_all()?;
        quorate_platform::file::sync_directory(&self.copies.data_dir)
    }
}
