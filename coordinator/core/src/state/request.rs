//! The cache of answers, so that a request repeated under the same id gets the first answer.
//!
//! Only successes are cached, so a rejected request is evaluated again. The cache is bounded in log
//! time and size; beyond that, the statements themselves are idempotent.

use std::collections::{BTreeMap, BTreeSet};

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::id::{Digest, KeyName};
use quorate_attest::log_time::{LogTime, Span};
use quorate_attest::shared::{Shared, SharedMap};

use crate::message::command::Request;
use crate::message::outcome::Outcome;
use crate::message::rejection::Rejection;

/// The time for which an answer is cached, in log time.
pub const WINDOW: Span = Span::from_secs(600);
/// The most cached answers. The oldest is evicted first.
pub const MAX: usize = 4_096;

#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Answer {
    digest: Digest,
    time: LogTime,
    outcome: Outcome,
}

type Id = (KeyName, [u8; 16]);

/// The answers of the last ten minutes of log time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Requests {
    /// Oldest first. Log time never falls, so only the two ends change.
    answers: SharedMap<(LogTime, Id), Shared<Answer>>,
    /// The times at which each id was answered, with the number of callers. Ids are random, so each
    /// request copies a different part of this map; it holds only numbers to keep that cheap.
    times: SharedMap<(u128, LogTime), usize>,
}

impl Requests {
    /// Returns the first answer to this request, if it is remembered.
    pub(crate) fn answer(&self, request: &Request) -> Result<Option<&Outcome>, Rejection> {
        let id = u128::from_be_bytes(request.id);
        let mut times =
            self.times.iter_from(&(id, LogTime::MIN)).take_while(|((of, _), _)| *of == id);
        let at = |time| self.answers.get(&(time, (request.caller.clone(), request.id)));
        match times.find_map(|((_, time), _)| at(*time)) {
            Some(answer) if answer.digest == request.digest => Ok(Some(&answer.outcome)),
            Some(_) => Err(Rejection::RequestIdReused { id: request.id }),
            None => Ok(None),
        }
    }

    /// Remembers the answer to a request that has none.
    pub(crate) fn remember(&mut self, request: Request, outcome: Outcome, now: LogTime) {
        let answer = Answer { digest: request.digest, time: now, outcome };
        self.insert((request.caller, request.id), answer.into());
        while self.answers.len() > MAX {
            self.forget_oldest();
        }
    }

    fn insert(&mut self, id: Id, answer: Shared<Answer>) {
        let when = (u128::from_be_bytes(id.1), answer.time);
        if let Some(others) = self.times.insert(when, 1) {
            self.times.insert(when, others + 1);
        }
        self.answers.insert((answer.time, id), answer);
    }

    /// Forgets what is older than the window.
    pub(crate) fn forget(&mut self, now: LogTime) {
        while let Some(((time, _), _)) = self.answers.first() {
            if now.since(*time) <= WINDOW {
                break;
            }
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        let Some(((time, (_, id)), _)) = self.answers.pop_first() else { return };
        let when = (u128::from_be_bytes(id), time);
        if let Some(callers @ 2..) = self.times.remove(&when) {
            self.times.insert(when, callers - 1);
        }
    }

    /// Returns the number of cached answers.
    pub(crate) fn len(&self) -> usize {
        self.answers.len()
    }

    /// Returns whether both maps describe the same answers.
    pub(crate) fn is_consistent(&self) -> bool {
        let has_time = |(time, (_, id)): &(LogTime, Id)| {
            self.times.contains_key(&(u128::from_be_bytes(*id), *time))
        };
        self.answers.len() == self.times.values().sum::<usize>()
            && self.answers.len() <= MAX
            && self.answers.keys().all(has_time)
    }
}

/// The answers by caller and id, then their ages.
impl BorshSerialize for Requests {
    fn serialize<W: borsh::io::Write>(&self, writer: &mut W) -> borsh::io::Result<()> {
        let by_id: BTreeMap<_, _> = self.answers.iter().map(|((_, id), it)| (id, it)).collect();
        (by_id, self.answers.keys().collect::<Vec<_>>()).serialize(writer)
    }
}

impl BorshDeserialize for Requests {
    fn deserialize_reader<R: borsh::io::Read>(reader: &mut R) -> borsh::io::Result<Self> {
        let mut requests = Self::default();
        for (id, answer) in BTreeMap::deserialize_reader(reader)? {
            requests.insert(id, answer);
        }
        let ages = BTreeSet::<(LogTime, Id)>::deserialize_reader(reader)?;
        if !requests.answers.keys().eq(&ages) {
            let why = "the ages are not those of the answers";
            return Err(borsh::io::Error::new(borsh::io::ErrorKind::InvalidData, why));
        }
        Ok(requests)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(id: u32) -> Request {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&id.to_be_bytes());
        let caller = "net/operator/ana".parse().unwrap();
        Request { id: bytes, caller, digest: Digest::of(&bytes) }
    }

    fn at(ms: u64) -> LogTime {
        LogTime::new(1_790_000_000_000 + ms).unwrap()
    }

    #[test]
    fn remembered_requests_are_bounded_and_the_oldest_is_evicted_first() {
        let mut requests = Requests::default();
        for id in 0..5_000 {
            requests.remember(request(id), Outcome::Ticked, at(u64::from(id)));
        }
        assert_eq!(requests.len(), MAX);
        assert!(requests.is_consistent());
        assert_eq!(requests.answer(&request(0)), Ok(None));
        assert_eq!(requests.answer(&request(4_999)), Ok(Some(&Outcome::Ticked)));
    }

    #[test]
    fn equal_request_ids_of_different_callers_are_tracked_separately() {
        let by = |name: &str| Request { caller: name.parse().unwrap(), ..request(0) };
        let mut requests = Requests::default();
        for (name, ms) in [("ben", 0), ("chen", 0), ("ana", 1)] {
            assert_eq!(requests.answer(&by(name)), Ok(None));
            requests.remember(by(name), Outcome::Ticked, at(ms));
        }
        let bytes = borsh::to_vec(&requests).unwrap();
        assert_eq!(borsh::from_slice::<Requests>(&bytes).unwrap(), requests);
        requests.forget_oldest();
        assert!(requests.is_consistent());
        let is_known = |name| requests.answer(&by(name)).unwrap().is_some();
        assert_eq!(["ana", "ben", "chen"].map(is_known), [true, false, true]);
    }

    #[test]
    fn an_answer_is_remembered_through_the_window_and_no_longer() {
        let mut requests = Requests::default();
        requests.remember(request(1), Outcome::Ticked, at(0));
        requests.forget(at(WINDOW.get()));
        assert_eq!(requests.len(), 1);
        let other = Request { digest: Digest::of(b"other"), ..request(1) };
        assert_eq!(requests.answer(&other), Err(Rejection::RequestIdReused { id: other.id }));
        requests.forget(at(WINDOW.get() + 1));
        assert_eq!(requests.len(), 0);
    }
}
