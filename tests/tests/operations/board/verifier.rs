//! The saved, offline verifier against the program's own: both must accept exactly the same files.

use std::path::Path;

use base64ct::{Base64, Encoding as _};
use quorate_attest::certificate::{Trusted, verify_certificate};
use quorate_attest::charter::{Charter, OperatorLine, Version};
use quorate_attest::id::{Digest, ProposalId};
use quorate_attest::leaf::Leaf;
use quorate_attest::log_time::LogTime;
use quorate_attest::remediation::Kind;
use quorate_attest::signed::Signed;
use quorate_attest::text::Statement as _;
use quorate_attest::vote::{Verdict, Vote};
use quorate_harness::board::Board;
use quorate_harness::browser::Browser;
use quorate_tests::{binary, ports};
use quorate_world::{NETWORK, START_MS, World, note_signer};
use serde_json::json;

use super::forged::{cosign, export_lines, proof};
use super::{assert_has, id};

const VOTERS: [&str; 7] = ["n1", "n2", "n3", "n4", "ana", "ben", "chen"];
const EVERYBODY: u8 = 0x7f;

/// Drops each of the base64 `files` on the page, and returns the state and text of each result.
fn drop_files(browser: &mut Browser, files: &[Vec<u8>]) -> Vec<(String, String)> {
    let files: Vec<_> = files.iter().map(|file| Base64::encode_string(file)).collect();
    let results = browser.eval(&format!(
        "(async () => {{
          const [result, results] = [document.getElementById('result'), []];
          for (const file of {}) {{
            const dataTransfer = new DataTransfer();
            dataTransfer.items.add(new File([Uint8Array.from(atob(file), (it) => it.charCodeAt())], 'file'));
            document.dispatchEvent(new DragEvent('drop', {{ dataTransfer }}));
            while (result.dataset.state === 'checking') await new Promise((resume) => setTimeout(resume));
            results.push([result.dataset.state, result.textContent]);
          }}
          return results;
        }})()",
        json!(files)
    ));
    serde_json::from_value(results).expect("pairs of texts")
}

fn pin(browser: &mut Browser, file: &Path) {
    let note = std::fs::read(file).expect("a charter");
    let digest = Signed::<Charter>::parse(&note).expect("a charter").statement.id().to_string();
    browser.choose_file("#pin-file", file);
    browser.wait_for_text(&id("pinned"), &digest["sha256:".len()..][..8]);
}

#[test]
#[ignore = "needs chromium"]
fn the_saved_verifier_agrees_with_the_program() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name: &str| directory.path().join(name);
    std::fs::write(path("empty.toml"), "").expect("a file");
    // Saving the verifier needs no coordinator.
    let nobody = format!("127.0.0.1:{}", ports::block(1));
    let board = Board::serve(
        &binary::quorate(),
        &path("empty.toml"),
        &["--endpoints", &nobody],
        &path("log"),
    );
    let mut browser = Browser::start(directory.path());
    browser.open(&board.url("/assets/board.css"));
    let page = browser.eval("fetch('/verify/offline').then((it) => it.text())");
    std::fs::write(path("saved.html"), page.as_str().expect("a page")).expect("a file");
    drop(board);
    // The browser's own viewer of plain text breaks the policy.
    browser.take_errors();
    vectors(&mut browser, &path("vectors.html"));
    browser.open(&format!("file://{}", path("saved.html").display()));
    browser.wait("'ready' in document.body.dataset");

    stored_logs(&mut browser);
    std::fs::write(path("world.leaf"), World::under(Version::V1).charter.to_bytes())
        .expect("a file");
    pin(&mut browser, &path("world.leaf"));
    damaged_logs(&mut browser);
    for (version, domain) in [
        (Version::V1, "-"),
        (Version::V2, "-"),
        (Version::V3, "-"),
        (Version::V4, "-"),
        (Version::V1, "a"),
        (Version::V2, "a"),
    ] {
        let text = World::under(Version::V1).charter.statement.text()
            + &format!("playbook s1 {}\n", Digest::of(b""));
        let text =
            text.replace("n1 -", &format!("n1 {domain}")).replace("n2 -", &format!("n2 {domain}"));
        let mut charter = Charter::parse(&text).expect("a charter");
        charter.set_version(version);
        let note = note_signer("operator", "ana").signed(charter.clone()).to_bytes();
        std::fs::write(path("charter.leaf"), &note).expect("a file");
        pin(&mut browser, &path("charter.leaf"));
        compare(&mut browser, &charter, &certificates(&charter, &note, domain == "-"));
    }
    for charter in charters_with_rights() {
        let note = note_signer("operator", "ana").signed(charter.clone()).to_bytes();
        std::fs::write(path("charter.leaf"), &note).expect("a file");
        pin(&mut browser, &path("charter.leaf"));
        compare(&mut browser, &charter, &certificates(&charter, &note, false));
    }
    assert_eq!(browser.take_errors(), [""; 0]);
}

/// Returns a charter in which chen may only vote, and one with four parties.
fn charters_with_rights() -> [Charter; 2] {
    let text = World::under(Version::V1).charter.statement.text()
        + &format!("playbook s1 {}\n", Digest::of(b""));
    let mut limited = Charter::parse(&text).expect("a charter");
    limited.set_version(Version::V4);
    let mut parties = limited.clone();
    let chen = limited.operator.last().cloned().expect("an operator");
    limited.set_only_votes(&chen).expect("a short name");
    let dara = note_signer("operator", "dara").vkey().clone();
    parties.operator.push(OperatorLine { domain: None, key: dara });
    parties.set_parties();
    for (at, name) in ["a", "b", "c", "d"].into_iter().enumerate() {
        let party = name.parse().expect("a party");
        parties.set_party_of_coordinator(at as u64 + 1, &party);
        parties.operator[at].domain = Some(party.clone());
        parties.member[at].domain = Some(party);
    }
    [limited, parties].map(|it| Charter::parse(&it.text()).expect("a charter"))
}

/// Returns the vectors on which the script's primitives give the wrong answer, and the number of all.
const VECTORS: &str = r"
const bytes = (hex) => Uint8Array.from(hex.match(/../g) ?? [], (it) => parseInt(it, 16));
const hash = (hex) => treeHash(toBase64(bytes(hex)));
const passes = (check) => check().then((it) => it !== false, () => false);
const isConsistent = async (it) => checkConsistency(
  { size: BigInt(it.size1), root: hash(it.root1) }, { size: BigInt(it.size2), root: hash(it.root2) }, it.proof.map(hash));
const grows = (it) => it.size1 > 0 && it.size1 < it.size2;
const cases = [
  ...ed25519.weak_keys.map((it) => [it, false, () => importPublicKey(bytes(it))]),
  ...ed25519.cases.map((it) => [it, it.strict && it.key_loads,
    async () => isSignature(await importPublicKey(bytes(it.public)), bytes(it.signature), textOf(bytes(it.message)))]),
  ...consistency.accept.filter(grows).map((it) => [it, true, () => isConsistent(it)]),
  ...consistency.refuse.filter(grows).map((it) => [it, false, () => isConsistent(it)]),
];
const wrong = [];
for (const [what, expected, check] of cases) if ((await passes(check)) !== expected) wrong.push(what);
window.result = { wrong, count: cases.length };";

/// Runs the published vectors of weak keys, lax signatures and consistency proofs.
fn vectors(browser: &mut Browser, page: &Path) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let read = |name: &str| std::fs::read_to_string(root.join(name)).expect(name);
    let mut script = read("coordinator/assets/crypto.js");
    for name in ["ed25519", "consistency"] {
        script += &format!(
            "const {name} = {};",
            read(&format!("proto/attest/tests/vectors/{name}.json"))
        );
    }
    let html = format!("<meta charset=utf-8><script type=module>{script}{VECTORS}</script>");
    std::fs::write(page, html).expect("a file");
    browser.open(&format!("file://{}", page.display()));
    let result = browser.wait("window.result");
    assert!(result["wrong"] == json!([]) && result["count"].as_u64() > Some(60), "{result}");
}

/// The frozen logs of both versions, with declarations, readmissions and a charter in parts.
fn stored_logs(browser: &mut Browser) {
    for (version, summary) in [("released", "103 entries"), ("version-2", "73 entries")] {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(version);
        let files = ["log.export", "decision-1.tlog-proof"]
            .map(|it| std::fs::read(folder.join(it)).expect(it));
        for (state, text) in drop_files(browser, &files) {
            assert_ne!(state, "verified", "its charter is not pinned yet: {text}");
        }
        pin(browser, &folder.join("charter.leaf"));
        let results = drop_files(browser, &files);
        assert_has(&results[0].1, &["✔ verified", summary]);
        assert_has(&results[1].1, &["✔ verified", "declare-dead"]);
    }
}

fn damaged_logs(browser: &mut Browser) {
    let mut world = World::under(Version::V1);
    let halt = world.proposal(Kind::Halt, "service:s", &["n1"], &[]);
    world.end_undecided(&halt);
    world.amend_to(Version::V2);
    world.declare_dead("n1");
    let (origin, leaves) = (world.origin(), world.leaves.clone());
    let head = |leaves: &[Vec<u8>]| cosign(leaves, &origin, &world.coordinators).0.to_bytes();
    let export = |leaves: &[Vec<u8>], head: Vec<u8>| {
        [b"quorate-log/v1\n".to_vec(), export_lines(leaves).into_bytes(), head].concat()
    };
    let signed = |leaves: &[Vec<u8>]| export(leaves, head(leaves));
    let pick = |order: &[usize]| order.iter().map(|at| leaves[*at].clone()).collect::<Vec<_>>();
    let Ok(Leaf::Charter(mut alone)) = Leaf::parse(&leaves[2]) else { panic!("no charter") };
    alone.lines.truncate(1);
    let mut flipped = signed(&leaves);
    let at = flipped.windows(7).position(|it| it == b"leaf 2 ").expect("a line") + 100;
    flipped[at] = if flipped[at] == b'A' { b'B' } else { b'A' };
    let (files, expected): (Vec<_>, Vec<_>) = [
        (signed(&leaves), "✔ verified"),
        (flipped, "✖ INVALID: inclusion at entry 2"),
        (export(&leaves[..3], head(&leaves)), "✖ INVALID: inclusion"),
        (export(&leaves, Vec::new()), "✖ INVALID: parse"),
        (signed(&pick(&[0, 1, 3, 2])), "✖ INVALID: leaf at entry 2"),
        (signed(&pick(&[0, 1, 2, 3, 3])), "✖ INVALID: tokens at entry 4"),
        (signed(&pick(&[0, 2, 2])), "✖ INVALID: charter at entry 2"),
        (signed(&[leaves[0].clone(), alone.to_bytes()]), "✖ INVALID: charter at entry 1"),
        (Vec::new(), "✖ INVALID: parse"),
    ]
    .into_iter()
    .unzip();
    for ((_, text), expected) in drop_files(browser, &files).into_iter().zip(expected) {
        assert!(text.starts_with(expected), "{text}, not {expected}");
    }
}

fn compare(browser: &mut Browser, charter: &Charter, files: &[Vec<u8>]) {
    const STEPS: [&str; 4] = ["parse", "origin", "cosignatures", "inclusion"];
    let (trusted, now) = (Trusted::pin(charter.clone()), LogTime::new(START_MS).expect("a time"));
    let results = files.chunks(100).flat_map(|files| drop_files(browser, files));
    let mut accepted = 0;
    for (file, (state, text)) in files.iter().zip(results) {
        let expected = verify_certificate(file, &trusted, now).map(|_| ());
        let agrees = match &expected {
            Ok(()) => state == "verified",
            // The two order their checks differently only within the leaf, and within the head's text.
            Err(refused) if refused.step() > 4 => {
                text.contains("INVALID: leaf") || text.contains("INVALID: votes")
            }
            Err(refused) if refused.step() == 2 => {
                text.contains("INVALID: origin") || text.contains("INVALID: parse")
            }
            Err(refused) => {
                text.contains(&format!("INVALID: {}", STEPS[usize::from(refused.step()) - 1]))
            }
        };
        let leaf = String::from_utf8_lossy(file)
            .lines()
            .nth(1)
            .and_then(|it| Base64::decode_vec(it.get(6..)?).ok());
        assert!(
            agrees,
            "{expected:?}, but {text}\n{}",
            String::from_utf8_lossy(&leaf.unwrap_or_default())
        );
        accepted += usize::from(expected.is_ok());
    }
    assert!(accepted > 40 && files.len() - accepted > 40, "{accepted} of {}", files.len());
}

/// The header and proposal of a decision. `lines` are its executors and parameters, joined by `;`.
fn draft(charter: &Charter, kind: &str, target: &str, lines: &str) -> String {
    let (origin, id, digest) = (&charter.origin, charter.id(), Digest::of(b""));
    let lines = lines
        .replace("executor ", &format!("executor {NETWORK}/agent/"))
        .replace('#', &digest.to_string());
    let at = |seconds: u64| START_MS + seconds * 1_000;
    format!(
        "quorate-decision/v1;origin {origin};epoch 1;time {};cluster demo;number 1;continues 0;approved {};\
         not-before {};expires {};;quorate-proposal/v1;origin {origin};epoch 1;charter {id};cluster demo;\
         incident i;kind {kind};target {target};proposer {NETWORK}/operator/ana;{lines};plan {digest};\
         reason a test;expires {};nonce {:032};",
        at(300), at(0), at(902), at(1_502), at(1_502), 0
    )
    .replace(';', "\n")
}

/// Appends the approvals of the `VOTERS` whose bits are set.
fn approved(charter: &Charter, draft: &str, voters: u8) -> Vec<u8> {
    let proposal = draft.split_once("\n\n").map_or("", |(_, proposal)| proposal);
    let expires = proposal.lines().find_map(|line| line.strip_prefix("expires ")?.parse().ok());
    let vote = Vote {
        origin: charter.origin.clone(),
        epoch: charter.epoch,
        proposal: ProposalId::of_text(proposal),
        verdict: Verdict::Approve,
        expires: expires.unwrap_or(LogTime::MIN),
    };
    let voters = VOTERS.iter().enumerate().filter(|(at, _)| voters & (1 << at) != 0);
    let lines = voters
        .map(|(at, id)| note_signer(if at < 4 { "agent" } else { "operator" }, id).sign(&vote));
    let note = Signed::new(vote.clone(), lines.collect()).to_bytes();
    [draft.as_bytes(), b"\n", &note].concat()
}

const DECLARATION: &str = "executor n1;param dead n2 attest:x;param fenced n3 stop:#;param fenced n4 proof:#;\
    param identity n2 -;param identity n3 #;param identity n4 -;param survivor n1";
const STOPPED: &str = "executor n1;executor n2;param dead n2 stop:#;param directory /d;param fenced n3 stop:#;\
    param fenced n4 stop:#;param host h;param identity n2 -;param identity n3 -;param identity n4 -;\
    param member n2;param method reseat;param survivor n1;param work-ms 1000";
const ATTEMPT: &str = "executor n1;param closing c;param on-failure retry p1;param people 1 ana;\
    param playbook s1 #;param rise p1 5;param rto 1 2;param rung 1 1/2;param rung-pause 1 1;param timers 1 2";
/// Words that are valid in some places.
const WORDS: [&str; 10] = ["0", "3", "17", "01", "n1", "n2", "member:n9", "-", "next", "a b c"];

/// Returns each change of one line: removed, doubled, or with another last word.
fn variants(draft: &str, from: usize, random: &mut fastrand::Rng) -> Vec<String> {
    let lines: Vec<_> = draft.split_inclusive('\n').collect();
    let mut all = Vec::new();
    for (at, line) in lines.iter().enumerate().skip(from) {
        let (start, last) = line.trim_end().rsplit_once(' ').unwrap_or_default();
        let mut words = vec![
            WORDS[random.usize(..WORDS.len())].to_owned(),
            WORDS[random.usize(..WORDS.len())].to_owned(),
        ];
        if let Ok(number @ 1..) = last.parse::<u64>() {
            words.extend([number - 1, number + 1].map(|it| it.to_string()));
        }
        let others = words.iter().map(|word| format!("{start} {word}\n"));
        for other in others.chain([String::new(), line.repeat(2)]) {
            all.push([lines[..at].concat(), other, lines[at + 1..].concat()].concat());
        }
    }
    all
}

/// Returns declarations that may skip the wait and some that may not, with start windows at and beyond
/// the limits of both.
fn hosts_off(charter: &Charter) -> Vec<String> {
    let window = |from: u64, to: u64| {
        format!("not-before {}\nexpires {}", START_MS + from * 1_000, START_MS + to * 1_000)
    };
    let mut all = Vec::new();
    for n2 in ["attest:stays-off", "attest:powered-off", "proof:#", "stop:#"] {
        for former in ["", "attest:stays-off", "attest:off"] {
            let former = match former {
                "" => String::new(),
                how => format!("param former n2/0a0b0c0d {how};"),
            };
            let lines = format!(
                "executor n1;param dead n2 {n2};param fenced n3 stop:#;param fenced n4 stop:#;{former}\
                 param identity n2 -;param identity n3 -;param identity n4 -;param survivor n1"
            );
            let text = draft(charter, "declare-dead", "cluster:demo", &lines);
            assert!(text.contains(&window(902, 1_502)), "{text}");
            for (from, to) in [(300, 900), (300, 1_502), (300, 1_503), (902, 1_502), (902, 1_503)] {
                all.push(text.replace(&window(902, 1_502), &window(from, to)));
            }
        }
    }
    all
}

/// Returns certificates with valid cosignatures around valid and invalid decisions. With
/// `is_thorough`, also with changed lines and flipped bits.
fn certificates(charter: &Charter, note: &[u8], is_thorough: bool) -> Vec<Vec<u8>> {
    let mut random = fastrand::Rng::with_seed(7);
    let drafts = [
        draft(charter, "declare-dead", "cluster:demo", DECLARATION),
        draft(charter, "restore-backup", "cluster:demo", STOPPED),
        draft(charter, "restart", "member:n1", ATTEMPT),
        draft(charter, "ban-peer", "member:n1", "executor n2;param rollback #;param ttl-ms 1"),
        draft(
            charter,
            "readmit",
            "member:n2",
            "executor n1;executor n2;param directory /d;param host h;param member n2",
        ),
        draft(charter, "abandon", "decision:1", "param stopped attest:x"),
    ];
    let mut leaves = Vec::new();
    for kind in Kind::ALL {
        for (target, voters) in
            [("member:n3", 0x0f), ("service:s", EVERYBODY), ("member:n2", random.u8(1..=EVERYBODY))]
        {
            leaves.push(approved(
                charter,
                &draft(charter, kind.as_str(), target, "executor n1"),
                voters,
            ));
        }
    }
    for (at, draft) in drafts.iter().enumerate() {
        leaves.extend((0..16).map(|_| approved(charter, draft, random.u8(1..=EVERYBODY))));
        // The lines that all kinds share are changed in the declarations only.
        let changed = if is_thorough {
            variants(draft, if at < 2 { 0 } else { 18 }, &mut random)
        } else {
            Vec::new()
        };
        leaves.extend(changed.iter().map(|it| approved(charter, it, 0x3f)));
    }
    leaves.extend(hosts_off(charter).iter().map(|it| approved(charter, it, EVERYBODY)));
    leaves.push(approved(charter, &drafts[3], EVERYBODY));
    let keys = World::new().coordinators;
    let certify = |leaf| {
        let log = [note.to_vec(), leaf, note.to_vec()];
        proof(&log, 1, &cosign(&log, &charter.origin, &keys[..2]))
    };
    let mut files: Vec<_> = leaves.into_iter().map(certify).collect();
    let whole = files.last().cloned().expect("a certificate");
    for at in (0..whole.len())
        .filter(|at| is_thorough && at % if at + 600 < whole.len() { 97 } else { 7 } == 0)
    {
        files.push(whole.clone());
        files.last_mut().expect("a certificate")[at] ^= 1 << random.u8(..8);
    }
    files
}
