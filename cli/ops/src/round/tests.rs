use std::cell::RefCell;

use quorate_attest::history::verify_amendment;
use quorate_attest::offline_start::{StartRequest, permit_signers};
use quorate_attest::text::Statement as _;
use quorate_world::{CLUSTER, World, note_signer};

use super::*;

/// Keeps every letter, as if each had another author.
#[derive(Default)]
struct Tray(RefCell<Vec<(String, Vec<u8>)>>);

impl Carrier for Tray {
    fn post<'a>(&'a self, topic: &'a str, body: &'a [u8]) -> Pending<'a, ()> {
        self.0.borrow_mut().push((topic.to_owned(), body.to_vec()));
        Box::pin(async { Ok(()) })
    }

    fn fetch<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<Vec<u8>>> {
        let letters = self.0.borrow().clone().into_iter();
        let bodies = letters.filter(|it| it.0.starts_with(prefix)).map(|it| it.1).collect();
        Box::pin(async { Ok(bodies) })
    }
}

/// Returns a charter, its next one, and the names of its operators.
fn charters() -> (Charter, Charter, Vec<String>) {
    let old = World::new().charter.statement;
    let (next, names) = (crate::amendment::next(&old).unwrap(), short_names(old.full_operators()));
    (old, next, names)
}

fn by<S: Document>(name: &str, text: &S) -> Signed<S> {
    note_signer("operator", name).signed(text.clone())
}

#[test]
fn an_amendment_is_complete_exactly_when_the_log_would_take_it() {
    let (old, plain, names) = charters();
    let mut replaced = plain.clone();
    replaced.operator[0].key = note_signer("operator", "a").vkey().clone();
    for next in [plain, replaced] {
        let all = Vec::from_iter(names.iter().map(String::as_str).chain(["a"]));
        for subset in 0..1_u32 << all.len() {
            let mut round = Round::new(next.clone(), Some(&old));
            for (_, name) in all.iter().enumerate().filter(|(at, _)| (subset >> at) & 1 == 1) {
                drop(round.add(&by(name, &next)));
            }
            let is_taken = verify_amendment(&old, round.signed()).is_ok();
            assert_eq!((round.is_complete(), round.missing().is_none()), (is_taken, is_taken));
        }
    }
}

#[test]
fn a_permit_is_complete_exactly_when_a_gate_would_take_it() {
    let (world, (old, _, names)) = (World::new(), charters());
    let (cluster, member) = (CLUSTER.parse().unwrap(), "n1".parse().unwrap());
    let nonce = crate::signing::nonce().unwrap();
    let permit = StartRequest::new(&world.history, &cluster, &member, nonce).permit();
    let mut round = Round::new(permit.clone(), Some(&old));
    for name in &names {
        round.add(&by(name, &permit)).unwrap();
        assert_eq!(round.is_complete(), permit_signers(round.signed(), &old).is_ok());
    }
    assert!(round.sign([]).unwrap_err().message.contains("emergency permit"));
}

#[test]
fn a_copy_with_another_text_a_stranger_or_a_false_signature_adds_nothing() {
    let (old, next, names) = charters();
    let mut round = Round::of(&by(&names[0], &next), Some(&old)).unwrap();
    let moved = Signed::new(next.clone(), by(&names[1], &old).lines);
    for (copy, why) in [
        (by(&names[1], &old), "different charter"),
        (by("stranger", &next), "may not sign"),
        (moved, "is invalid"),
    ] {
        assert!(round.add(&copy).unwrap_err().message.contains(why), "{why}");
    }
    assert_eq!(round.signers(), names[..1]);
    assert_eq!(round.missing().unwrap().candidates, names[1..]);
}

#[test]
fn without_its_basis_an_amendment_keeps_unknown_signatures_and_is_never_complete() {
    let (_, next, names) = charters();
    let mut round = Round::of(&by("leaving", &next), None).unwrap();
    names.iter().for_each(|name| round.add(&by(name, &next)).unwrap());
    assert_eq!((round.signed().lines.len(), round.signers()), (names.len() + 1, names));
    assert!(!round.is_complete() && round.review(&[]).is_none());
}

#[tokio::test]
async fn letters_add_up_and_bad_ones_hide_nothing() {
    let ((old, next, names), tray) = (charters(), Tray::default());
    let mut own = next.clone();
    own.operator[0].key = note_signer("operator", "a").vkey().clone();
    let false_line = Signed::new(next.clone(), by(&names[0], &old).lines);
    let letters = [false_line, by(&names[0], &next), by("a", &own), by(&names[1], &next)];
    for body in letters.iter().map(Signed::to_bytes).chain([b"noise".to_vec()]) {
        tray.post(&next.topic(), &body).await.unwrap();
    }
    let found = Round::<Charter>::find(&tray, AMENDMENTS, Some(&old)).await.unwrap();
    assert_eq!(Vec::from_iter(found.iter().map(Round::signers)), [&names[..2]]);
    assert_eq!(kind_of(&tray, next.digest()).await.unwrap(), Some(Kind::Charter));
    let named = Round::<Charter>::named(&tray, next.digest(), &old).await.unwrap();
    assert!(named.unwrap().is_complete());
    assert!(Round::<Charter>::named(&tray, next.digest(), &next).await.unwrap().is_none());
}

#[test]
fn a_file_keeps_its_signatures_and_is_never_replaced_by_another_text() {
    let ((old, next, names), folder) = (charters(), tempfile::tempdir().unwrap());
    let path = folder.path().join("next.charter");
    for name in &names[..2] {
        Round::of(&by(name, &next), Some(&old)).unwrap().write(&path).unwrap();
    }
    Round::new(old.clone(), None).write(&path).unwrap_err();
    assert!(Round::<Charter>::read(&[path], Some(&old)).unwrap().is_complete());
}
