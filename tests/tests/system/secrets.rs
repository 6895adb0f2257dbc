//! No process logs a secret. A whole deployment works, gets bad input and restarts at level `trace`, and its output is
//! searched for every key.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_tests::binary;
use quorate_tests::deployment::{Adapter, Deployment, Options, Pace};
use quorate_tests::process::Process;
use quorate_tests::scenario::carry_out;

/// The octet string header before the 32 secret bytes in a PKCS#8 file, for Ed25519 and P-256.
const OCTETS: [u8; 2] = [0x04, 0x20];

/// The ways in which a program writes bytes, each a text to search for.
fn spellings(secret: &[u8]) -> Vec<String> {
    let hex: String = secret.iter().map(|byte| format!("{byte:02x}")).collect();
    let list = |text: Vec<String>| text.join(", ");
    let mut found = vec![
        list(secret.iter().map(u8::to_string).collect()),
        list(secret.iter().map(|byte| format!("{byte:02x}")).collect()),
        list(secret.iter().map(|byte| format!("0x{byte:02x}")).collect()),
        hex.to_uppercase(),
        hex,
    ];
    // Base64 of a longer text holds it at one of three offsets; the letters at both ends differ then.
    for before in 0..3 {
        let text = base64(&[&vec![0; before][..], secret].concat());
        found.push(text[2 * before..text.len() - 4].to_owned());
    }
    found
}

fn base64(bytes: &[u8]) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for three in bytes.chunks(3) {
        let at = |index: usize| u32::from(three.get(index).copied().unwrap_or(0));
        let bits = at(0) << 16 | at(1) << 8 | at(2);
        for shift in [18, 12, 6, 0] {
            text.push(char::from(LETTERS[(bits >> shift & 63) as usize]));
        }
    }
    text
}

fn unbase64(text: &str) -> Vec<u8> {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let letters =
        text.bytes().filter_map(|letter| LETTERS.iter().position(|known| *known == letter));
    let bits: Vec<usize> =
        letters.flat_map(|six| (0..6).rev().map(move |bit| six >> bit & 1)).collect();
    let byte = |eight: &[usize]| u8::try_from(eight.iter().fold(0, |all, bit| all << 1 | bit));
    bits.as_chunks::<8>().0.iter().map(|eight| byte(eight).expect("eight bits")).collect()
}

/// Every file below `folder`.
fn files(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("a folder").flatten() {
        let kind = entry.file_type().expect("its type");
        if kind.is_dir() {
            files(&entry.path(), found);
        } else if kind.is_file() {
            found.push(entry.path());
        }
    }
}

/// The secret bytes of every private key below `folder`, with the file each is in.
fn secrets(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut paths = Vec::new();
    files(folder, &mut paths);
    let secret = |path: PathBuf| {
        let text = std::fs::read_to_string(&path).ok()?;
        let (_, body) = text.split_once("-----BEGIN PRIVATE KEY-----")?;
        let key = unbase64(body.split_once("-----END")?.0);
        let at =
            key.windows(2).position(|two| two == OCTETS).expect("PKCS#8 has the key in octets");
        Some((path, key[at + 2..at + 34].to_vec()))
    };
    paths.into_iter().filter_map(secret).collect()
}

fn talkative(process: &mut Process) {
    process.runs_as(binary::quorate(), &[("QUORATE_LOG", "trace".to_owned())]);
}

/// At level `trace` each heartbeat logs hundreds of lines. With the default timers a busy machine then
/// misses the election timeout again and again.
fn slow_raft_timers(process: &mut Process) {
    process.runs_with(&[
        ("QUORATE__RAFT__HEARTBEAT_MS", "1000".to_owned()),
        ("QUORATE__RAFT__ELECTION_MIN_MS", "3000".to_owned()),
        ("QUORATE__RAFT__ELECTION_MAX_MS", "4000".to_owned()),
    ]);
}

/// Returns the files whose secret appears in `text`.
fn leaks(secrets: &[(PathBuf, Vec<u8>)], text: &str) -> Vec<PathBuf> {
    let is_in = |secret: &[u8]| spellings(secret).iter().any(|spelling| text.contains(spelling));
    secrets.iter().filter(|(_, secret)| is_in(secret)).map(|(path, _)| path.clone()).collect()
}

/// Sends the deployment valid and invalid requests.
async fn lives(deployment: &mut Deployment) {
    deployment.start().await;
    drop(carry_out(deployment, "service:first", "n1").await);
    // A key that others may read, a foreign certificate, a vote in the wrong place: errors quote their input.
    let folder = deployment.root.join("operators/o1");
    let key = folder.join("key.pem").display().to_string();
    for arguments in [
        vec!["vote", "approve", "--note", key.as_str()],
        vec!["log", "verify", key.as_str(), "--charter", key.as_str()],
        vec!["key", "show", key.as_str()],
        vec!["charter", "show", "--file", key.as_str()],
    ] {
        let said = deployment.quorate("o1", &arguments);
        let name = format!("{}.log", arguments[..2].join("-"));
        let text = [said.stdout, said.stderr].concat();
        std::fs::write(deployment.root.join(name), text).expect("what it said");
    }
    for id in [1, 2] {
        let process = &mut deployment.coordinators.get_mut(&id).expect("it").process;
        process.stop(Duration::from_secs(20)).await;
        process.start();
    }
    let agent = &mut deployment.agents.get_mut("n1").expect("n1").process;
    agent.kill();
    agent.start();
    drop(carry_out(deployment, "service:second", "n1").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_log_of_a_whole_deployment_holds_a_secret() {
    let options = Options { adapter: Adapter::Counted, pace: Pace::AsInit, ..Options::of(3) };
    let mut deployment = options.build();
    deployment.coordinators.values_mut().for_each(|one| slow_raft_timers(&mut one.process));
    deployment.coordinators.values_mut().for_each(|one| talkative(&mut one.process));
    deployment.agents.values_mut().for_each(|one| talkative(&mut one.process));
    lives(&mut deployment).await;
    // They would go on tracing during the search, and starve it and the other tests.
    let agents = deployment.agents.values_mut().map(|one| &mut one.process);
    for process in agents.chain(deployment.coordinators.values_mut().map(|one| &mut one.process)) {
        process.stop(Duration::from_secs(60)).await;
    }

    let secrets = secrets(&deployment.root);
    // Each of 3 coordinators, 3 agents and 3 operators has a key that signs and one for TLS; the authority has one.
    assert!(secrets.len() >= 19, "only {} keys were found", secrets.len());
    let mut written = Vec::new();
    files(&deployment.root, &mut written);
    written.retain(|path| path.extension().is_some_and(|ending| ending == "log"));
    assert!(written.len() >= 10, "the logs: {written:?}");
    let mut bytes = 0;
    for path in written {
        let text = String::from_utf8_lossy(&std::fs::read(&path).expect("a log")).into_owned();
        bytes += text.len();
        let leaks = leaks(&secrets, &text);
        assert!(leaks.is_empty(), "{} holds the secrets of {leaks:?}", path.display());
    }
    assert!(bytes > 100_000, "at level trace they say more than {bytes} bytes");
}

#[test]
fn the_leak_check_finds_a_secret_in_every_encoding() {
    let secret: Vec<u8> = (1..=32).map(|at| at * 7).collect();
    let known = vec![(PathBuf::from("a key"), secret.clone())];
    let pem = |before: usize| base64(&[&vec![9; before][..], &secret, &[1, 2, 3]].concat());
    let texts = [format!("{secret:?}"), format!("{secret:02x?}"), pem(0), pem(1), pem(2), pem(16)];
    for text in &texts {
        assert_eq!(leaks(&known, &format!("key={text}!")).len(), 1, "{text}");
    }
    assert!(leaks(&known, "key=[redacted]").is_empty());
}
