//! Decoders never panic, and accept only the canonical encoding of a value.

use std::any::type_name;
use std::fmt::Display;
use std::str::FromStr;

use borsh::{BorshDeserialize, BorshSerialize};
use quorate_attest::agent_statement::{Claim, Fact, Observe, Report};
use quorate_attest::charter::Charter;
use quorate_attest::head::CosignedHead;
use quorate_attest::history::History;
use quorate_attest::id::{Digest, KeyName, Origin, Sentence, Word};
use quorate_attest::key::VerifierKey;
use quorate_attest::leaf::Leaf;
use quorate_attest::number::FencingToken;
use quorate_attest::operator_statement::{Act, Override, Pause};
use quorate_attest::proposal::{Param, Proposal};
use quorate_attest::reading::data::DataNote;
use quorate_attest::refusal::Refusal;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement;
use quorate_attest::tiles::{Tile, read_bundle, write_bundle};
use quorate_attest::vote::{Veto, Vote};
use quorate_node::gate::GateState;
use quorate_node::journal::{self, Accused, ArmedUndo, Consumed, Pinned};
use quorate_node::playbook::Playbook;
use quorate_node::state::hold::Hold;
use quorate_platform::identity::Identity;
use quorate_proto::page::Page;
use quorate_proto::record::Record;
use quorate_store::codec;
use quorate_store::sign_once::{ForkEvidence, RefusedLeaf, SignedHead};
use quorate_store::{Entry, LogId, SnapshotChunk, SnapshotHeader, SnapshotMeta};

/// Checks that an accepted input equals the encoding of its decoded value.
fn canonical<T, E>(bytes: &[u8], decoded: Result<T, E>, encode: impl Fn(T) -> Vec<u8>) -> bool {
    let Ok(value) = decoded else { return false };
    assert_eq!(encode(value), bytes, "a second encoding of {}", type_name::<T>());
    true
}

fn signed<S: Statement>(bytes: &[u8]) -> bool {
    canonical(bytes, Signed::<S>::parse(bytes), |signed| signed.to_bytes())
}

pub(crate) fn statement(bytes: &[u8]) -> bool {
    signed::<Act>(bytes)
        | signed::<Charter>(bytes)
        | signed::<Claim>(bytes)
        | signed::<DataNote>(bytes)
        | signed::<Observe>(bytes)
        | signed::<Override>(bytes)
        | signed::<Pause>(bytes)
        | signed::<Proposal>(bytes)
        | signed::<Refusal>(bytes)
        | signed::<Report>(bytes)
        | signed::<Veto>(bytes)
        | signed::<Vote>(bytes)
}

/// Leaves, heads and bundles of the decision log.
pub(crate) fn leaf(bytes: &[u8]) -> bool {
    canonical(bytes, CosignedHead::parse(bytes), |head| head.to_bytes())
        | canonical(bytes, read_bundle(bytes), |all| write_bundle(all).expect("a valid bundle"))
        | canonical(bytes, Leaf::parse(bytes), |leaf| leaf.to_bytes())
}

fn encoded<T: codec::Record>(bytes: &[u8]) -> bool {
    canonical(bytes, codec::decode::<T>(bytes), |record| codec::encode(&record))
}

/// The records that coordinators store and exchange.
pub(crate) fn codec(bytes: &[u8]) -> bool {
    encoded::<Entry>(bytes)
        | encoded::<ForkEvidence>(bytes)
        | encoded::<LogId>(bytes)
        | encoded::<RefusedLeaf>(bytes)
        | encoded::<SignedHead>(bytes)
        | encoded::<SnapshotChunk>(bytes)
        | encoded::<SnapshotHeader>(bytes)
        | encoded::<SnapshotMeta>(bytes)
        | encoded::<quorate_store::Vote>(bytes)
}

fn stored<T: BorshDeserialize + BorshSerialize>(bytes: &[u8]) -> bool {
    canonical(bytes, borsh::from_slice::<T>(bytes), |value| {
        borsh::to_vec(&value).expect("in memory")
    })
}

/// An agent's journal rows and gate files.
pub(crate) fn kept(bytes: &[u8]) -> bool {
    let hold = std::str::from_utf8(bytes).ok().and_then(Hold::parse);
    canonical(bytes, hold.ok_or(()), |hold| hold.text().into_bytes())
        | stored::<Accused>(bytes)
        | stored::<ArmedUndo>(bytes)
        | stored::<Consumed>(bytes)
        | stored::<journal::Entry>(bytes)
        | stored::<GateState>(bytes)
        | stored::<History>(bytes)
        | stored::<Hold>(bytes)
        | stored::<Pinned>(bytes)
}

/// An agent's record of an action.
pub(crate) fn record(bytes: &[u8]) -> bool {
    Record::from_bytes(bytes).is_ok()
}

pub(crate) fn playbook(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| Playbook::parse(text).is_ok())
}

fn word<T: FromStr + Display>(text: &str) -> bool {
    canonical(text.as_bytes(), text.parse::<T>(), |value| value.to_string().into_bytes())
}

/// Identifiers and other single values, as they appear in arguments and files.
pub(crate) fn words(bytes: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(bytes) else { return false };
    canonical(bytes, text.parse::<Identity>(), |identity| identity.uri().into_bytes())
        | Page::parse(0, text, b"a list").is_ok()
        | word::<Digest>(text)
        | word::<Fact>(text)
        | word::<FencingToken>(text)
        | word::<KeyName>(text)
        | word::<Origin>(text)
        | word::<Param>(text)
        | word::<Sentence>(text)
        | word::<Tile>(text)
        | word::<VerifierKey>(text)
        | word::<Word>(text)
}
