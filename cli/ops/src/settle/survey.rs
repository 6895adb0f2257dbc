//! Collects the agents' testimonies, over the network and from copies of their state.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::id::KeyName;
use quorate_attest::memory::Subject;
use quorate_attest::preflight::printable;
use quorate_attest::reading::ReadingNote;
use quorate_attest::text::Statement as _;
use quorate_attest::wording::NO_AGENT_ADDRESS;
use quorate_node::config::{Config, TlsFiles};
use quorate_node::gate::GateState;
use quorate_node::gate::grounds::recall;
use quorate_node::log::trust::Testimony;
use quorate_platform::{pace, resolve};
use quorate_proto::client::ACCEPT_WITHIN;
use quorate_proto::names::last;

use super::Unknown;
use crate::failure::{Failure, chain};
use crate::files::AGENT_CONFIG;
use crate::membership;
use crate::session::Context;

/// Agents name their peers, which name theirs. Each round takes one time limit at most.
const ROUNDS_MAX: usize = 3;
/// The most agents that are asked at once, each on a thread.
const AT_ONCE: usize = 256;
/// The most incarnations that a testimony may be ahead, so that a false one cannot use up the numbers.
const AHEAD_MAX: u64 = 1_000;
/// The longest cause of a failure that is shown. It may quote an agent.
const WHY_BYTES_MAX: usize = 300;

/// The operators' choices for a [`survey`].
#[derive(Debug, Clone, Default)]
pub struct Inquiry {
    /// Agents' listeners for peer statements, each as `ID=HOST:PORT`.
    pub addresses: Vec<String>,
    /// Copies of agents' `gate.state`.
    pub states: Vec<PathBuf>,
    /// The ids of agents that are not asked.
    pub ignored: Vec<String>,
    /// The registers in which the log's value stays.
    pub keep: Vec<Subject>,
    /// The agents on hosts that must be off. One is asked only if its host responds promptly.
    pub lost: Vec<KeyName>,
}

/// The answers of the agents.
#[derive(Debug, Clone, Default)]
pub struct AgentSurvey {
    /// The testimonies, each with the id of its agent or the name of its file.
    pub heard: Vec<(String, Testimony)>,
    /// The agents without one.
    pub unknown: Vec<Unknown>,
    /// The registers in which the log's value stays.
    pub keep: BTreeSet<Subject>,
    /// The reading that each heard agent gave of its own member.
    pub(super) readings: Vec<ReadingNote>,
}

/// An agent's id and an address to try.
type Candidates = Vec<(String, String)>;

/// Asks the agents of `charter`, and any that those know, as the identity of `context`. It blocks
/// for up to five seconds for each round of silent agents.
///
/// # Errors
/// An option is malformed, or a file is no agent's state of this deployment.
pub fn survey(
    context: &Context,
    charter: &Charter,
    inquiry: &Inquiry,
) -> Result<AgentSurvey, Failure> {
    let mut survey =
        AgentSurvey { keep: inquiry.keep.iter().cloned().collect(), ..AgentSurvey::default() };
    let agents = charter.agent.iter().map(|line| last(line.key.name().as_str()).to_owned());
    let mut missing: BTreeMap<_, _> = agents.map(|id| (id, NO_AGENT_ADDRESS.to_owned())).collect();
    for path in &inquiry.states {
        let (state, testimony) = from_file(path, charter)?;
        let agent = charter.agents(&state.cluster).find(|line| line.member == state.member);
        missing.retain(|id, _| agent.is_none_or(|line| last(line.key.name().as_str()) != id));
        survey.heard.push((path.display().to_string(), testimony));
    }
    let mut candidates = given(&inquiry.addresses)?;
    candidates.extend(recorded(charter).into_iter().chain(configured(context, charter)));
    candidates.extend(first_recorded(context, charter));
    let mut settled: BTreeSet<String> = inquiry.ignored.iter().cloned().collect();
    missing.extend(settled.iter().map(|id| (id.clone(), "it is ignored".to_owned())));
    let mut tried = BTreeSet::new();
    for _ in 0..ROUNDS_MAX {
        let mut round: BTreeMap<KeyName, String> = BTreeMap::new();
        for (id, address) in candidates.iter().filter(|(id, _)| !settled.contains(id)) {
            let name = format!("{}/agent/{id}", charter.origin.network).parse();
            if let Some(name) = name.ok().filter(|name| !round.contains_key(name))
                && tried.insert((id.clone(), address.clone()))
            {
                round.insert(name, address.clone());
            }
        }
        for (name, address) in unresponsive(&round, &inquiry.lost) {
            missing.insert(last(name.as_str()).to_owned(), format!("{address} does not respond"));
            round.remove(&name);
        }
        for (id, reply) in ask(context, charter, round) {
            match reply.and_then(|(it, peers, note)| Ok((plausible(it, charter)?, peers, note))) {
                Ok((testimony, peers, note)) => {
                    survey.readings.extend(note.filter(|note| last(note.agent.as_str()) == id));
                    candidates.extend(peers);
                    missing.remove(&id);
                    settled.insert(id.clone());
                    survey.heard.push((id, testimony));
                }
                Err(why) => drop(missing.insert(id, printable(&why, WHY_BYTES_MAX))),
            }
        }
    }
    survey.heard.sort_by(|(one, _), (other, _)| one.cmp(other));
    survey.unknown = missing.into_iter().map(|(agent, why)| Unknown { agent, why }).collect();
    Ok(survey)
}

/// Returns the `lost` agents of a round whose hosts neither accept nor refuse a connection.
fn unresponsive(round: &BTreeMap<KeyName, String>, lost: &[KeyName]) -> Vec<(KeyName, String)> {
    let times_out = |address: &SocketAddr| {
        let connected = TcpStream::connect_timeout(address, pace::extend(ACCEPT_WITHIN));
        connected.is_err_and(|error| error.kind() == ErrorKind::TimedOut)
    };
    std::thread::scope(|scope| {
        let mut checks = Vec::new();
        for (name, address) in round.iter().filter(|(name, _)| lost.contains(name)) {
            checks.push(scope.spawn(move || {
                let resolved = resolve::lookup_blocking(address).ok()?;
                resolved.iter().all(times_out).then(|| (name.clone(), address.clone()))
            }));
        }
        checks.into_iter().filter_map(|check| check.join().ok().flatten()).collect()
    })
}

type Reply = Result<(Testimony, Candidates, Option<ReadingNote>), String>;

fn ask(
    context: &Context,
    charter: &Charter,
    round: BTreeMap<KeyName, String>,
) -> Vec<(String, Reply)> {
    let round: Vec<_> = round.into_iter().collect();
    let mut replies = Vec::new();
    for agents in round.chunks(AT_ONCE) {
        let ids = agents.iter().map(|(name, _)| last(name.as_str()).to_owned());
        let Some(folder) = &context.identity else {
            let why = "asking it needs an identity; add --context NAME or --identity DIR";
            replies.extend(ids.map(|id| (id, Err(why.to_owned()))));
            continue;
        };
        let [certificate, key, ca] = ["tls.pem", "tls.key", "ca.pem"].map(|it| folder.join(it));
        let files = TlsFiles { certificate, key, ca };
        let answers = recall(charter, files, &agents.iter().cloned().collect());
        replies.extend(ids.zip(answers).map(|(id, answer)| {
            let reply = answer.and_then(|recalled| {
                let testimony = recalled.testimony.ok_or("it has verified no log")?;
                let note = recalled.reading.and_then(|text| ReadingNote::parse(&text).ok());
                Ok((testimony, recalled.peers.into_iter().collect(), note))
            });
            (id, reply)
        }));
    }
    replies
}

fn plausible(testimony: Testimony, charter: &Charter) -> Result<Testimony, String> {
    let (own, found) = (&charter.origin, testimony.origin());
    let is_other_start = found.incarnation == own.incarnation && own.incarnation.get() == 1;
    if found.network != own.network || is_other_start && found != own {
        return Err(format!("it has verified {found}, the log of another deployment"));
    }
    let claimed = testimony.newest().incarnation;
    if claimed > own.incarnation.get().saturating_add(AHEAD_MAX) {
        return Err(format!("it claims incarnation {claimed}, more than {AHEAD_MAX} ahead"));
    }
    Ok(testimony)
}

fn from_file(path: &Path, charter: &Charter) -> Result<(GateState, Testimony), Failure> {
    let wrong = |why: String| {
        Failure::usage(format!("--agent-state {}: {why}", path.display())).help(
            "give a copy of gate.state from the data directory of an agent of this deployment",
        )
    };
    let state = GateState::read_any(path).map_err(|why| wrong(chain(&why)))?;
    let testimony = Testimony::of_stored(&state.pinned).map_err(|why| wrong(why.to_string()))?;
    Ok((state, plausible(testimony, charter).map_err(wrong)?))
}

fn given(words: &[String]) -> Result<Candidates, Failure> {
    let parse = |word: &String| {
        let pair = word.split_once('=').filter(|(id, address)| {
            id.parse::<quorate_attest::id::MemberId>().is_ok()
                && address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
        });
        pair.map(|(id, address)| (id.to_owned(), address.to_owned())).ok_or_else(|| {
            Failure::usage(format!("--agent {word:?}: write it as ID=HOST:PORT"))
                .help("the port is that of peer_statements.listen in the agent's configuration")
        })
    };
    words.iter().map(parse).collect()
}

/// Returns the addresses of the agents that joined or moved.
fn recorded(charter: &Charter) -> Candidates {
    let mut all = Vec::new();
    for cluster in charter.cluster.iter().map(|line| &line.name) {
        let addresses = charter.member_addresses(cluster);
        for line in charter.agents(cluster) {
            let id = last(line.key.name().as_str()).to_owned();
            all.extend(addresses.get(&line.member).map(|address| (id, address.agent.clone())));
        }
    }
    all
}

/// Returns the addresses in the file that `init` wrote, which stays with the operators when the agents'
/// folders move to their hosts.
fn first_recorded(context: &Context, charter: &Charter) -> Candidates {
    let (folders, mut all) = (membership::folders(None, context), Vec::new());
    for cluster in charter.agent.iter().map(|line| &line.cluster).collect::<BTreeSet<_>>() {
        let addresses = membership::recorded_agents(&folders, cluster);
        all.extend(charter.agents(cluster).filter_map(|line| {
            let id = last(line.key.name().as_str()).to_owned();
            Some((id, addresses.get(&line.member)?.to_string()))
        }));
    }
    all
}

/// Returns the peers of the agent that is installed here, and of those in the folder from `init`.
fn configured(context: &Context, charter: &Charter) -> Candidates {
    let of_init = charter.agent.iter().filter_map(|line| {
        let folder = format!("agent-{}", last(line.key.name().as_str()));
        Some(context.folder.as_ref()?.join(folder).join("agent.toml"))
    });
    let configs = of_init.chain([AGENT_CONFIG.into()]).filter_map(|path| Config::load(&path).ok());
    let tables = configs.filter(|it| charter.agent(&it.name).is_some());
    let peers = tables.filter_map(|config| config.peer_statements).flat_map(|table| table.peers);
    peers.map(|peer| (peer.agent, peer.address)).collect()
}

#[cfg(test)]
mod tests {
    use quorate_attest::signed::Signed;

    use super::*;

    #[test]
    fn agents_whose_folders_have_moved_are_found_by_the_clusters_record() {
        let leaf = include_bytes!("../../../../proto/attest/tests/vectors/examples/charter.leaf");
        let mut charter = Signed::<Charter>::parse(leaf).unwrap().statement;
        // The folder has `cluster-kv.toml`, with n1 to n3, and no agent's folder.
        for (line, member) in charter.agent.iter_mut().zip(["n1", "n2", "n3", "n4"]) {
            (line.cluster, line.member) = ("kv".parse().unwrap(), member.parse().unwrap());
        }
        let mut context = Context::default();
        context.folder =
            Some(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/join"));
        let found = first_recorded(&context, &charter);
        assert_eq!(found[1], ("neo-2".to_owned(), "10.0.0.2:7703".to_owned()));

        // Without an identity nothing is sent, and the cause shows who would have been asked.
        let unknown = survey(&context, &charter, &Inquiry::default()).unwrap().unknown;
        let asked = unknown.iter().filter(|it| it.why.contains("needs an identity"));
        let asked = Vec::from_iter(asked.map(|it| it.agent.as_str()));
        assert_eq!(asked, ["neo-1", "neo-2", "neo-3"]);
    }
}
