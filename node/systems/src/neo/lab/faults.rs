//! The faults that a [`Hub`] causes in dBFT.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use super::accounts::ACCOUNTS;
use super::hub::{Hub, Message, News};

const CHANGE_VIEW: u8 = 0x00;
const PREPARE_RESPONSE: u8 = 0x21;
const COMMIT: u8 = 0x30;
const RECOVERY_MESSAGE: u8 = 0x41;
const LOSS_PERCENT: u8 = 25;
/// The view of a double Commit. No round gets that far, so the Commits do not disturb one.
const UNREACHED_VIEW: u8 = 5;
/// The time for three blocks and two timeouts, which take nine seconds on an idle machine.
const SPLIT_MAX: Duration = Duration::from_secs(45);
/// The longest gap between two blocks of a running chain: two absent primaries in a row.
const GAP_MAX: Duration = Duration::from_secs(15);
const ECHO_MAX: Duration = Duration::from_secs(3);
/// The time in which a double Commit is sent again until a node passes it on.
const ATTEMPTS_MAX: Duration = Duration::from_secs(30);

/// Passes each message to each node, or not, at random.
pub(super) fn lose_messages(hub: &mut Hub, span: Duration) -> io::Result<()> {
    let end = Instant::now() + span;
    while let Some(news) = hub.receive(end) {
        let News::Message(message) = news else { continue };
        for to in (0..hub.nodes()).filter(|_| fastrand::u8(..100) >= LOSS_PERCENT) {
            hub.deliver(to, &message.payload);
        }
    }
    hub.check_links()
}

/// One round, in which f + 1 validators commit in view 0 and the others move to view 1.
///
/// Counted from the primary, the first f hear enough to commit. All others ask for view 1. One of them,
/// the late one, misses a request and stays in view 0, where it commits once the responses arrive.
struct Split {
    validators: usize,
    height: u32,
}

impl Split {
    fn tolerated(&self) -> usize {
        self.validators / 3
    }

    /// Returns the place of `validator` after the primary of view 0.
    fn place(&self, validator: usize) -> usize {
        (validator + self.validators - self.height as usize % self.validators) % self.validators
    }

    fn late(&self) -> usize {
        (self.height as usize + self.tolerated()) % self.validators
    }

    /// Returns whether the late validator never hears `sender`. With the Commits, more than f are then
    /// committed or silent for it, and only then does dBFT take a response after asking for a new view.
    fn is_unheard(&self, sender: usize) -> bool {
        self.place(sender) + 1 == self.validators
    }

    fn loses(&self, message: &Message, to: usize) -> bool {
        message.height == self.height
            && (matches!(message.kind, COMMIT | RECOVERY_MESSAGE)
                || (message.kind == PREPARE_RESPONSE && self.place(to) >= self.tolerated())
                || (to == self.late() && (self.is_unheard(message.sender) || message.view > 0)))
    }
}

/// Causes a [`Split`] three blocks from now.
pub(super) fn split(hub: &mut Hub) -> io::Result<()> {
    let split = Split { validators: hub.nodes(), height: hub.height.saturating_add(3) };
    let (mut committed, mut changing) = (BTreeSet::new(), BTreeSet::new());
    // The messages that the late validator gets in the end, the Commits first.
    let mut held: Vec<Vec<u8>> = Vec::new();
    let end = Instant::now() + SPLIT_MAX;
    while let Some(news) = hub.receive(end).filter(|_| hub.height < split.height) {
        let News::Message(message) = news else { continue };
        for to in (0..hub.nodes()).filter(|to| !split.loses(&message, *to)) {
            hub.deliver(to, &message.payload);
        }
        if (message.height, message.view) != (split.height, 0) {
            continue;
        }
        match message.kind {
            COMMIT if message.sender == split.late() => return Ok(()),
            COMMIT => {
                committed.insert(message.sender);
                held.insert(0, message.payload);
            }
            PREPARE_RESPONSE if !split.is_unheard(message.sender) => held.push(message.payload),
            CHANGE_VIEW => {
                changing.insert(message.sender);
            }
            _ => {}
        }
        if committed.len() + changing.len() >= split.validators {
            for payload in std::mem::take(&mut held) {
                hub.deliver(split.late(), &payload);
            }
        }
    }
    hub.check_links()?;
    let (height, committed, changing) = (split.height, committed.len(), changing.len());
    Err(io::Error::other(format!(
        "the round for block {height} did not split: {committed} committed, and {changing} asked for \
         a new view"
    )))
}

/// Returns Commits of `validator` to two blocks at `height` that do not exist.
fn conflicting_commits(validator: usize, height: u32) -> Option<[Vec<u8>; 2]> {
    let (account, index) = (ACCOUNTS.get(validator)?, u8::try_from(validator).ok()?);
    Some([1, 2].map(|block: u8| {
        let mut message = vec![COMMIT];
        message.extend(height.to_le_bytes());
        message.extend([index, UNREACHED_VIEW]);
        message.extend(account.sign(&[block; 32]));
        account.payload(height, &message)
    }))
}

/// Sends two conflicting Commits just after a block, since the nodes keep them only until the next.
///
/// A new hub first gets the blocks that were made while it connected, so the first attempts may be late.
pub(super) fn commit_twice(hub: &mut Hub, validator: usize) -> io::Result<()> {
    let last_attempt = Instant::now() + ATTEMPTS_MAX;
    while Instant::now() < last_attempt {
        let end = Instant::now() + GAP_MAX;
        while let Some(News::Message(_)) = hub.receive(end) {}
        hub.check_links()?;
        let commits = conflicting_commits(validator, hub.height.saturating_add(1));
        let mut unheard = Vec::from(commits.ok_or_else(|| io::Error::other("it has no key"))?);
        for commit in &unheard {
            (0..hub.nodes()).for_each(|to| hub.deliver(to, commit));
        }
        let end = Instant::now() + ECHO_MAX;
        while let Some(News::Message(message)) = hub.receive(end) {
            unheard.retain(|commit| *commit != message.payload);
            if unheard.is_empty() {
                return Ok(());
            }
        }
    }
    Err(io::Error::other("no node passed both Commits on"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_fault_counts_as_caused_without_a_link() {
        let hub = || Hub::open(Vec::new(), 7).unwrap();
        let results =
            [lose_messages(&mut hub(), GAP_MAX), split(&mut hub()), commit_twice(&mut hub(), 0)];
        for result in results {
            assert_eq!(result.unwrap_err().to_string(), "every node has closed its link");
        }
    }

    #[test]
    fn two_commits_differ_only_in_their_block() {
        let commits = conflicting_commits(3, 70_000).unwrap();
        assert_ne!(commits[0], commits[1]);
        for commit in commits {
            let Message { kind, height, sender, view, .. } = Message::parse(&commit).unwrap();
            assert_eq!((kind, height, sender, view), (COMMIT, 70_000, 3, UNREACHED_VIEW));
        }
        assert_eq!(conflicting_commits(7, 1), None);
    }

    #[test]
    fn a_split_keeps_the_responses_from_all_but_f_and_one_request_from_the_late_validator() {
        let split = Split { validators: 7, height: 13 };
        let hearers = |kind, height, sender| {
            let message = Message { kind, height, sender, view: 0, payload: Vec::new() };
            Vec::from_iter((0..7).filter(|to| !split.loses(&message, *to)))
        };
        assert_eq!(split.late(), 1);
        assert_eq!(hearers(PREPARE_RESPONSE, 13, 3), [0, 6]);
        assert_eq!(hearers(CHANGE_VIEW, 13, 5), [0, 2, 3, 4, 5, 6]);
        assert_eq!(hearers(CHANGE_VIEW, 13, 4).len(), 7);
        assert!(hearers(COMMIT, 13, 6).is_empty());
        assert_eq!(hearers(COMMIT, 12, 6).len(), 7);
    }
}
