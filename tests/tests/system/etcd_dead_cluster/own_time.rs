//! Measures the time that Quorate adds to a manual recovery, without grace and veto window. The decision's not-before
//! is subtracted: no charter can set it to zero, because gates accept a head for `max-age` (*dead-stays-dead*).

use std::fmt::{self, Display, Formatter};
use std::time::{Duration, Instant};

use quorate_tests::etcd;
use quorate_tests::etcd_stage::{Stage, WITHIN};
use quorate_tests::wait;

/// The phases from the loss to the first write of the single-node cluster.
pub(crate) struct OwnTime {
    all: Duration,
    /// From the loss until the agents say so.
    suspected: Duration,
    /// From the leaf to its not-before, by the log.
    held: Duration,
}

impl Display for OwnTime {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let (all, held) = (self.all.as_millis(), self.held.as_millis());
        let (own, suspected) = (all.saturating_sub(held), self.suspected.as_millis());
        write!(
            out,
            "{own} ms from the loss to the first write, {suspected} ms of them until it is suspected \
             ({all} ms with the {held} ms from leaf to not-before)"
        )
    }
}

/// Makes one run without faults.
pub(crate) async fn measured() -> OwnTime {
    let mut stage = Stage::start(0).await;
    let begin = Instant::now();
    for name in ["n2", "n3"] {
        stage.deployment.lose(name).await;
    }
    stage.suspected(&["n2", "n3"]).await;
    let suspected = begin.elapsed();
    let mut declare = stage.declaration("n1", &["n2", "n3"]);
    let confirm = stage.irreversible(1);
    declare.extend(confirm.iter().cloned());
    let id = stage.open(&declare).await;
    stage.approve("o1", &id, &confirm).await;
    stage.approve("o2", &id, &confirm).await;
    let number = stage.decided(&id).await;
    let url = stage.url("n1");
    wait::until("a write", WITHIN, async || etcd::put(&url, "after", "x").await.then_some(()))
        .await;
    let all = begin.elapsed();
    let decision = stage.effective(number).await;
    let at = |time: Option<quorate_proto::wkt::Timestamp>| {
        let time = time.expect("a time of the leaf");
        Duration::new(time.seconds.unsigned_abs(), time.nanos.unsigned_abs())
    };
    let held = at(decision.not_before).saturating_sub(at(decision.time));
    stage.load.end().await;
    OwnTime { all, suspected, held }
}
