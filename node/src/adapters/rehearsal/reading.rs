//! Reads this agent's member as a recovery would: while it runs, and from its disk.

use quorate_member::host::patience;
use quorate_member::primitive::{DiskError, DiskRead, MemberReader, PREFLIGHT_MAX};
use quorate_member::probe;
use quorate_proto::pb::v1::HostCheck;

use super::Rehearsal;

const FIX: &str = "correct this on the member's host; until then a recovery cannot state its loss";

impl Rehearsal<'_> {
    pub(super) async fn readings(&self) -> Vec<HostCheck> {
        let Some(reader) = self.adapters.reader() else { return Vec::new() };
        let (running, disk) = tokio::join!(self.read_running(reader), self.read_disk(reader));
        running.into_iter().chain(disk).collect()
    }

    /// Returns nothing for a member that is down, which the check `members` reports.
    async fn read_running(&self, reader: &dyn MemberReader) -> Option<HostCheck> {
        let deadline = self.site.probe.timeout;
        let read = patience::timeout(deadline * 2, reader.read_running(deadline)).await;
        let Err(why) = read.unwrap_or_else(|_| Err("it did not answer in time".to_owned())) else {
            return Some(HostCheck::passed("reading", "the running member can be read"));
        };
        let is_up = match &self.site.probe.own {
            Some(probe) => probe.read(deadline).await == probe::Reading::Up,
            None => true,
        };
        let fact = format!("cannot read {}: {why}", self.site.member);
        is_up.then(|| HostCheck::warning("reading", fact, FIX))
    }

    async fn read_disk(&self, reader: &dyn MemberReader) -> Vec<HostCheck> {
        const NAME: &str = "disk-reading";
        let late =
            |_| Err(format!("it did not finish within {} s", PREFLIGHT_MAX.as_secs()).into());
        let read =
            tokio::time::timeout(PREFLIGHT_MAX, reader.read_disk(DiskRead::Whole, PREFLIGHT_MAX))
                .await;
        let unreadable = |why: &str| {
            HostCheck::warning(NAME, format!("cannot read the member's disk: {why}"), FIX)
        };
        let disk = match read.unwrap_or_else(late) {
            Ok(disk) => disk,
            Err(why) => {
                return match why {
                    DiskError::Unsupported(_) | DiskError::InUse(_) => Vec::new(),
                    DiskError::Pending => vec![HostCheck::warning(
                        NAME,
                        "the member's disk has not been read, because that may change its files",
                        "once nobody works on the files, follow `quorate status`",
                    )],
                    DiskError::Failed(why) => vec![unreadable(&why)],
                };
            }
        };
        let check = match disk.problem.as_ref().filter(|_| disk.position.is_none()) {
            Some(why) => unreadable(why),
            None => HostCheck::passed(NAME, "the member can be read from its disk"),
        };
        [check].into_iter().chain(self.restart_beside_writer(&disk).await).collect()
    }
}
