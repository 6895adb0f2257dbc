//! Reasons in any language: their signed form, and its limit under each version.

use proptest::prelude::*;
use quorate_attest::charter::Version;
use quorate_attest::history::LeafRefused;
use quorate_attest::id::{IdError, Sentence};
use quorate_attest::leaf::{Leaf, VoidCause};
use quorate_attest::operator_statement::{Act, ActKind, Override, Pause};
use quorate_attest::remediation::Kind;
use quorate_attest::vote::Veto;

use crate::fixture::{World, charter, signed};

proptest! {
    #[test]
    fn any_text_is_read_back_from_its_signed_form(text in r"(?s)x(.|\\u\{|[0-9a-f }\n]){0,60}y") {
        let reason = Sentence::from_text(&text).unwrap();
        prop_assert!(reason.as_str().bytes().all(|byte| (b' '..=b'~').contains(&byte)));
        prop_assert_eq!(reason.to_text(), text);
    }
}

#[test]
fn the_signed_form_is_pinned_and_leaves_ascii_as_it_is() {
    for (typed, signed) in [
        (r" see C:\new {1} ", r"see C:\new {1}"),
        ("Jürgen: да\nok", r"J\u{fc}rgen: \u{434 430 a}ok"),
        (r"\u{41}", r"\u{5c}u{41}"),
    ] {
        assert_eq!(Sentence::from_text(typed).unwrap().as_str(), signed);
    }
    for foreign in [r"\u{41}", r"\u{FC}", r"\u{d800}", r"\u{fc", r"\u{}"] {
        assert_eq!(Sentence::new(foreign).unwrap().to_text(), foreign);
    }
}

#[test]
fn any_thousand_characters_fit_and_a_longer_reason_is_refused_whole() {
    for text in ["\u{10ffff}".repeat(1_000), "\u{10ffff}a".repeat(500), "a".repeat(8_000)] {
        let reason = Sentence::from_text(&text).unwrap();
        let stored = borsh::to_vec(&reason).unwrap();
        assert_eq!(borsh::from_slice::<Sentence>(&stored).unwrap().to_text(), text);
    }
    let refused = Sentence::from_text(&"a".repeat(8_001));
    assert!(matches!(refused, Err(IdError::TooLong { len: 8_001, max: 8_000, .. })));
    assert!(matches!(Sentence::from_text(" \n"), Err(IdError::Empty { .. })));
}

/// Returns one leaf for each place that holds a reason.
fn leaves(world: &mut World, reason: &Sentence) -> Vec<Leaf> {
    let ana = &["operator/ana"];
    let reason = || reason.clone();
    let [plain, mut ended, mut decided] = [(); 3].map(|()| world.proposal(Kind::Restart));
    (ended.reason, decided.reason) = (reason(), reason());
    let mut vetoed = world.void(&plain, VoidCause::Vetoed);
    let veto = Veto { reason: reason(), ..world.veto(&plain, &["operator/ben"]).statement };
    vetoed.veto = Some(signed(veto, &["operator/ben"]));
    let mut long_vetoed = world.void(&ended, VoidCause::Vetoed);
    long_vetoed.veto = Some(world.veto(&ended, &["operator/ben"]));
    let act = world.act(ActKind::ResetBreaker, "member:neo-1");
    vec![
        Leaf::Override(signed(Override { reason: reason(), ..world.lift("storm", &plain) }, ana)),
        Leaf::Act(signed(Act { reason: reason(), ..act }, ana)),
        Leaf::Void(vetoed),
        Leaf::Void(long_vetoed),
        Leaf::Decision(world.decision(&decided, &["agent/neo-1", "agent/neo-2", "agent/neo-3"])),
        Leaf::Pause(signed(Pause { reason: reason(), ..world.pause("*", "paused", None) }, ana)),
    ]
}

#[test]
fn only_version_2_takes_a_reason_above_256_bytes() {
    for (version, length) in [(Version::V1, 256), (Version::V1, 257), (Version::V2, 8_000)] {
        let mut charter = charter();
        if version == Version::V2 {
            charter.set_version(version);
        }
        let mut world = World::with(charter);
        for leaf in leaves(&mut world, &Sentence::from_text(&"a".repeat(length)).unwrap()) {
            assert_eq!(Leaf::parse(&leaf.to_bytes()).unwrap(), leaf);
            if length == 257 {
                let refused = world.refuse(&leaf);
                assert!(matches!(refused, LeafRefused::Form(_)), "{refused}");
            } else {
                world.append(&leaf).unwrap();
            }
        }
    }
}
