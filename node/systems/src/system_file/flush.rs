//! The flushed position of a system that counts its flushes in another unit than its positions.
//!
//! A position is on the disk once the log is flushed as far as it was written when that position was read.

use quorate_attest::reading::Reading;
use quorate_member::primitive::LIMIT;
use quorate_proto::pb::v1::HostCheck;

/// The values of `log_written` and `log_flushed`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Log {
    pub(super) written: u64,
    pub(super) flushed: u64,
}

/// What the readings of a running member have said about its flushes.
#[derive(Debug, Default)]
pub(super) struct Flushes {
    /// The reading that awaits its flush, with the end of the log at that time.
    waiting: Option<(Reading, u64)>,
    /// Whether any reading has said what is flushed. `None` until the member participates.
    is_reported: Option<bool>,
}

impl Flushes {
    /// Takes in a reading of the running member, and returns a position that has now been flushed.
    pub(super) fn advance(&mut self, now: &Reading, log: Option<Log>) -> Option<u64> {
        let waiting = self.waiting.take();
        if now.participating != Some(true) || now.position.is_none() {
            return None;
        }
        self.is_reported = self.is_reported.max(Some(now.flushed.is_some() || log.is_some()));
        let log = log?;
        if log.flushed >= log.written {
            return now.position;
        }
        // A fall shows a restart, which may have lost the waiting position.
        let mut waiting = waiting.filter(|(then, written)| {
            then.history == now.history && then.position <= now.position && *written <= log.written
        });
        let flushed = waiting.take_if(|(_, written)| *written <= log.flushed);
        self.waiting = waiting.or_else(|| Some((now.clone(), log.written)));
        flushed?.0.position
    }

    /// Returns a warning if the member has participated, and no reading has said what is flushed.
    pub(super) fn finding(&self) -> Option<HostCheck> {
        let fact =
            "its readings do not say what is flushed, so an older copy of its disk would start";
        let fix = "give `flushed` and `stopped_position` in the file's [read]; until then, rejoin a \
                   member instead of restoring its disk";
        (self.is_reported == Some(false)).then(|| HostCheck::warning(LIMIT, fact, fix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_counts_once_the_log_is_flushed_past_it_without_a_break() {
        let mut flushes = Flushes::default();
        for (position, participates, written, flushed, expected) in [
            (5, true, 100, 90, None),
            (6, true, 110, 99, None),
            (7, true, 120, 100, Some(5)),
            (6, true, 130, 125, None),
            (8, false, 140, 140, None),
            (9, true, 150, 145, None),
            (9, true, 150, 150, Some(9)),
        ] {
            let mut now = Reading::at(Some(position));
            now.participating = Some(participates);
            assert_eq!(
                flushes.advance(&now, Some(Log { written, flushed })),
                expected,
                "{written}"
            );
        }
    }

    #[test]
    fn a_member_that_participates_and_never_reports_a_flush_gets_a_warning() {
        let mut flushes = Flushes::default();
        for (participates, flushed, warns) in
            [(false, None, false), (true, None, true), (true, Some(5), false), (true, None, false)]
        {
            let mut now = Reading::at(Some(7));
            (now.participating, now.flushed) = (Some(participates), flushed);
            flushes.advance(&now, None);
            assert_eq!(flushes.finding().is_some(), warns, "{participates} {flushed:?}");
        }
    }
}
