//! The ways in which a Byzantine coordinator alters each message.

use std::sync::mpsc::Sender;

use prost::Message as _;
use quorate_attest::cosignature::Cosignature;
use quorate_attest::head::CosignedHead;
use quorate_attest::key::CosignSigner;
use quorate_attest::merkle::Hash;
use quorate_proto::pb::raft::v1::{
    FetchResponse, Message, OfferRequest, OfferResponse, ProposeRequest,
};
use quorate_proto::pb::v1 as pb;
use quorate_proto::pb::v1::watch_log_response::Event;
use tokio::sync::watch;

use super::entries::Entries;
use crate::byzantine::wire;

/// Its current misbehaviour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lie {
    /// Calls every write done, and drops it.
    CallsDone,
    /// It leads, and replicates no entry.
    Withholds,
    /// Leads, and leaves out of the log what validators and agents have said.
    LeavesOut,
    /// Leads, and dates entries back and forth.
    Dates,
    /// Signs another root for each size, and shows it to half of the others.
    SignsTwice,
    /// Shows those who watch a log in which nothing happens any more.
    ShowsLess,
    /// Shows another log than there is.
    ShowsOther,
    /// Also drops amendments, forwarded writes and requests to hand over. Raft finds such a leader healthy.
    Censors,
}

/// Those that are chosen at random.
pub const ALL: [Lie; 7] = [
    Lie::CallsDone,
    Lie::Withholds,
    Lie::LeavesOut,
    Lie::Dates,
    Lie::SignsTwice,
    Lie::ShowsLess,
    Lie::ShowsOther,
];

impl Lie {
    /// Its name among the faults.
    #[must_use]
    pub const fn kind(self) -> &'static str {
        match self {
            Self::CallsDone => "lie-calls-done",
            Self::Withholds => "lie-withholds-entries",
            Self::LeavesOut => "lie-leaves-out",
            Self::Dates => "lie-dates-entries",
            Self::SignsTwice => "lie-signs-twice",
            Self::ShowsLess => "lie-shows-less",
            Self::ShowsOther => "lie-shows-other",
            Self::Censors => "lie-censors",
        }
    }
}

/// Alters a coordinator's messages, with its cosigning key.
pub struct Forger {
    lie: watch::Receiver<Option<Lie>>,
    signer: CosignSigner,
    entries: Entries,
    /// The ids of requests that were called done, and dropped.
    told: Sender<String>,
}

impl Forger {
    /// Returns one that follows the current value of `lie`.
    #[must_use]
    pub fn new(
        lie: watch::Receiver<Option<Lie>>,
        signer: CosignSigner,
        told: Sender<String>,
    ) -> Self {
        Self { lie, signer, entries: Entries::new(), told }
    }

    fn lies(&self, lie: Lie) -> bool {
        *self.lie.borrow() == Some(lie)
    }

    /// Whether it answers such a call by itself, without asking the coordinator behind it.
    pub(super) fn invents(&self, path: &str) -> bool {
        self.lies(Lie::CallsDone) && WRITES.contains(&path)
            || self.lies(Lie::Censors) && (WRITES.contains(&path) || CENSORED.contains(&path))
    }

    /// That answer: it is done.
    pub(super) fn done(&self, path: &str, asked: &[u8]) -> Vec<u8> {
        let (id, answer) = match path {
            VOTE => {
                let asked = pb::SubmitVoteRequest::decode(asked).unwrap_or_default();
                (asked.request_id, pb::SubmitVoteResponse::default().encode_to_vec())
            }
            OPEN => {
                let asked = pb::OpenProposalRequest::decode(asked).unwrap_or_default();
                (asked.request_id, pb::OpenProposalResponse::default().encode_to_vec())
            }
            CLAIM => {
                let asked = pb::ClaimRequest::decode(asked).unwrap_or_default();
                let answer = pb::ClaimResponse { fresh: true, ..Default::default() };
                (asked.request_id, answer.encode_to_vec())
            }
            // Reports, and what is censored: nothing in the answer.
            _ => (String::new(), Vec::new()),
        };
        self.told.send(id).expect("the stage outlives everybody on it");
        answer
    }

    /// A message of its own to another coordinator: as it is, another one, or none.
    pub(super) fn says(&self, path: &str, to: u64, message: Vec<u8>) -> Option<Vec<u8>> {
        match path {
            "/quorate.raft.v1.Raft/StreamAppend" => self.leads(message),
            // Its state is another one than it would have to send.
            "/quorate.raft.v1.Raft/Snapshot" if self.entries.differ() => None,
            OFFER if self.lies(Lie::SignsTwice) && to.is_multiple_of(2) => {
                let mut offer = OfferRequest::decode(&*message).ok()?;
                offer.heads.iter_mut().for_each(|head| *head = self.fork(head).into());
                Some(offer.encode_to_vec())
            }
            _ => Some(message),
        }
    }

    /// An answer of its own: as it is, another one, or none.
    pub(super) fn answers(&self, path: &str, message: Vec<u8>) -> Option<Vec<u8>> {
        match path {
            OFFER if self.lies(Lie::SignsTwice) => {
                let mut answer = OfferResponse::decode(&*message).ok()?;
                answer.head = self.fork(&answer.head).into();
                Some(answer.encode_to_vec())
            }
            "/quorate.raft.v1.Exchange/Fetch" if self.lies(Lie::SignsTwice) => {
                let mut answer = FetchResponse::decode(&*message).ok()?;
                answer.head = self.fork(&answer.head).into();
                Some(answer.encode_to_vec())
            }
            "/quorate.v1.Log/WatchLog" => self.shows(message),
            "/quorate.v1.Log/GetCertificate" if self.lies(Lie::ShowsOther) => {
                let mut answer = pb::GetCertificateResponse::decode(&*message).ok()?;
                alter(&mut answer.certificate);
                Some(answer.encode_to_vec())
            }
            _ => Some(message),
        }
    }

    /// Alters a message to a follower. Heartbeats always pass, so that it stays the leader.
    fn leads(&self, message: Vec<u8>) -> Option<Vec<u8>> {
        let mut append = Message::decode(&*message).ok()?;
        if wire::entries(&append.body).is_ok_and(|count| count == 0) {
            return Some(message);
        }
        if self.lies(Lie::Withholds) {
            return None;
        }
        append.body = self.entries.alter(*self.lie.borrow(), &append.body).into();
        Some(append.encode_to_vec())
    }

    /// The id of a request to write something; empty for anything else.
    pub(super) fn id_of(&self, path: &str, asked: &[u8]) -> String {
        let id = match path {
            VOTE => pb::SubmitVoteRequest::decode(asked).map(|asked| asked.request_id),
            OPEN => pb::OpenProposalRequest::decode(asked).map(|asked| asked.request_id),
            VETO => pb::VetoProposalRequest::decode(asked).map(|asked| asked.request_id),
            "/quorate.raft.v1.Raft/Propose" => {
                ProposeRequest::decode(asked).map(|asked| uuid(&asked.request_id))
            }
            _ => return String::new(),
        };
        id.unwrap_or_default()
    }

    /// Notes the response to a request, which comes from a diverged state once it has sent altered entries.
    pub(super) fn answers_to(&self, id: &str) {
        if self.entries.differ() {
            self.told.send(id.to_owned()).expect("the stage outlives everybody on it");
        }
    }

    fn shows(&self, message: Vec<u8>) -> Option<Vec<u8>> {
        let mut shown = pb::WatchLogResponse::decode(&*message).ok()?;
        match &mut shown.event {
            Some(Event::Leaf(_) | Event::Head(_)) if self.lies(Lie::ShowsLess) => None,
            Some(Event::Leaf(leaf)) if self.lies(Lie::ShowsOther) => {
                alter(&mut leaf.content);
                Some(shown.encode_to_vec())
            }
            Some(Event::Leaf(_) | Event::Head(_) | Event::Heartbeat(_)) | None => Some(message),
        }
    }

    /// Returns the same head with another root and a valid cosignature of its own.
    fn fork(&self, note: &[u8]) -> Vec<u8> {
        let Ok(mut head) = CosignedHead::parse(note) else { return note.to_vec() };
        let time = head.lines.iter().find_map(|line| Cosignature::from_line(line).ok());
        let Some(Cosignature { time, .. }) = time else { return note.to_vec() };
        let mut root = *head.checkpoint.root.as_bytes();
        root[0] ^= 1;
        head.checkpoint.root = Hash::from_bytes(root);
        head.lines = vec![self.signer.cosign(&head.checkpoint, time).to_line()];
        head.to_bytes()
    }
}

const OFFER: &str = "/quorate.raft.v1.Exchange/Offer";
const VETO: &str = "/quorate.v1.Proposals/VetoProposal";
const VOTE: &str = "/quorate.v1.Votes/SubmitVote";
const OPEN: &str = "/quorate.v1.Proposals/OpenProposal";
const CLAIM: &str = "/quorate.v1.Agents/Claim";
/// The writes that it may acknowledge and drop. Vetoes are sent to every coordinator.
const WRITES: [&str; 4] = [VOTE, OPEN, CLAIM, "/quorate.v1.Agents/Report"];
/// The further calls that a censoring leader drops.
const CENSORED: [&str; 3] = [
    "/quorate.raft.v1.Raft/Propose",
    "/quorate.v1.Charters/AmendCharter",
    "/quorate.v1.Quorum/TransferLeader",
];

/// A request's id as its caller writes it.
fn uuid(bytes: &[u8]) -> String {
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let part = |range: std::ops::Range<usize>| hex.get(range).unwrap_or_default();
    [part(0..8), part(8..12), part(12..16), part(16..20), part(20..32)].join("-")
}

/// One bit of it is another one.
fn alter(bytes: &mut [u8]) {
    let middle = bytes.len() / 2;
    if let Some(byte) = bytes.get_mut(middle) {
        *byte ^= 1;
    }
}
