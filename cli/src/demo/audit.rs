//! The summary, and the checks of `--assert`.
//!
//! The checks read records that the demo did not write: the members' data directories, the agents'
//! journals, and the exported log, verified against the charter.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use quorate_attest::agent_statement::Effect;
use quorate_attest::export::Root;
use quorate_attest::id::Digest;
use quorate_attest::leaf::{Decision, Leaf, Outcome};
use quorate_attest::merkle::{Frontier, leaf_hash};
use quorate_attest::remediation::Kind;
use quorate_node::config::journal_path;
use quorate_node::journal::{Entry, Journal, Owner, Phase};
use quorate_ops::audit::{export_to, replay};
use quorate_ops::failure::{Failure, LocalReason, chain};
use quorate_ops::files;
use quorate_ops::session::Session;
use quorate_proto::pb::v1::{ListProposalsRequest, ProposalState};
use serde_json::json;

use super::cluster::Cluster;
use super::deployment::OPERATORS;
use super::narrator::{Narrator, list};
use super::scenario::{PRIMARY, Record, SURVIVOR};
use super::toy::{read_blocks, read_settings, read_starts};
use crate::output::time::{now_ms, rfc3339, span};
use crate::view::{hex, last};

/// The result of a check: `Ok` if it holds.
type Finding = Result<String, String>;

fn ensure(holds: bool, otherwise: impl Into<String>) -> Result<(), String> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

/// The records of a finished demo.
pub(super) struct Audit<'a> {
    cluster: &'a Cluster,
    record: &'a Record,
    decisions: Vec<Decision>,
    outcomes: Vec<Outcome>,
    /// The number of leaves with evidence against a key of the charter.
    equivocations: usize,
    /// The log's root at each size.
    roots: BTreeMap<u64, Vec<u8>>,
    cosigners: Vec<String>,
    /// The state hash from replaying the log.
    replayed: String,
    /// The state hashes of the coordinators whose log is as long as the export.
    reported: Vec<String>,
    /// The number of approved proposals that wait.
    waiting: usize,
}

impl<'a> Audit<'a> {
    /// Exports the log to `log.txt`, verifies and replays it, and then kills all processes.
    pub(super) async fn collect(
        cluster: &'a Cluster,
        record: &'a Record,
        session: &Session,
    ) -> Result<Self, Failure> {
        let (path, mut bytes) = (cluster.root.join("log.txt"), Vec::new());
        let size = export_to(session, &mut |chunk| {
            bytes.extend_from_slice(chunk);
            Ok(())
        })
        .await?;
        files::create(&path, &bytes)?;
        let (mut decisions, mut outcomes, mut equivocations) = (Vec::new(), Vec::new(), 0);
        let (mut tree, mut roots) = (Frontier::default(), BTreeMap::new());
        let root = Root::Pinned(cluster.charter.id());
        let replayed = replay(bytes.as_slice(), &path, root, |_, leaf| {
            let leaf: &Leaf = leaf;
            tree.append(leaf_hash(&leaf.to_bytes()));
            roots.insert(tree.size().get(), tree.root().as_bytes().to_vec());
            if let Leaf::Decision(decision) = leaf {
                decisions.push(decision.clone());
            } else if let Leaf::Outcome(outcome) = leaf {
                outcomes.push(outcome.clone());
            }
            equivocations += usize::from(matches!(leaf, Leaf::Evidence(_)));
        })?;
        let mut reported = Vec::new();
        for endpoint in &session.context.endpoints {
            let status = session.client.status_of(endpoint.id, true).await.ok();
            reported.extend(status.filter(|it| it.log_size == size).map(|it| it.ledger_hash));
        }
        let states = vec![ProposalState::Approved.into()];
        let request = ListProposalsRequest { states, ..ListProposalsRequest::default() };
        let waiting = session.client.list_proposals(request).await?.proposals.len();
        cluster.kill_all();
        let cosigners = replayed.export.head.cosigned().keys();
        let cosigners = cosigners.map(|name| format!("c{}", last(name.as_str()))).collect();
        let replayed = replayed.ledger_hash.to_string();
        Ok(Self {
            cluster,
            record,
            decisions,
            outcomes,
            equivocations,
            roots,
            cosigners,
            replayed,
            reported,
            waiting,
        })
    }

    pub(super) fn summarize(&self, narrator: &Narrator) -> Result<(), Failure> {
        let effective = self.decisions.iter().filter(|it| self.is_effective(it)).count();
        let (decisions, leaves, next) =
            (self.decisions.len(), self.roots.len(), self.record.next_allowed);
        let text = format!(
            "  {effective} of {decisions} decisions were effective. The log's {leaves} entries verify against the charter."
        );
        let starts = |member: String| {
            let starts = self.read(&member, read_starts).map_or(0, |starts| starts.len());
            json!({ "member": member, "starts": starts })
        };
        let facts = json!({
            "leaves": leaves,
            "root": self.roots.values().next_back().map(|root| hex(root)),
            "cosignedBy": self.cosigners,
            "ledgerHash": self.replayed,
            "decisions": decisions,
            "effective": effective,
            "evidence": self.decisions.iter().filter(|it| it.proposal.kind == Kind::BanPeer).count(),
            "waiting": self.waiting,
            "nextAllowed": format!("{} (in {})", rfc3339(next), span(next.saturating_sub(now_ms()))),
            "restarts": self.cluster.members().into_iter().map(starts).collect::<Vec<_>>(),
        });
        narrator.say("chapter", "Summary")?;
        narrator.report("summary", &text, facts)
    }

    /// Prints every check, and fails with the names of those that do not hold.
    pub(super) fn check(&self, narrator: &Narrator) -> Result<(), Failure> {
        narrator
            .say("chapter", "Checks on the members' disks, the agents' journals and the log")?;
        let journals = self.journals()?;
        let mut broken = Vec::new();
        for (name, finding) in [
            ("ban", self.ban()),
            ("view-change", self.view_change()),
            ("one-survivor", self.one_survivor()),
            ("single-effect", self.single_effect()),
            ("budget", self.budget()),
            ("authority", self.authority()),
            ("token-monotone", self.token_monotone(&journals)),
            ("no-double-execution", self.no_double_execution(&journals)),
            ("acknowledged-never-lost", self.acknowledged_never_lost()),
            ("log-append-only", self.log_append_only()),
            ("replay-equal", self.replay_equal()),
            ("sign-once", self.sign_once()),
        ] {
            let holds = finding.is_ok();
            broken.extend((!holds).then_some(name));
            let found = finding.unwrap_or_else(|found| found);
            let facts = json!({ "guarantee": name, "holds": holds, "found": found });
            narrator.report("guarantee", &found, facts)?;
        }
        ensure(broken.is_empty(), format!("does not hold: {}", broken.join(", ")))
            .map_err(|message| Failure::local(LocalReason::GuaranteeBroken, message))
    }

    fn read<T>(&self, member: &str, read: fn(&Path) -> io::Result<T>) -> Result<T, String> {
        read(&self.cluster.data(member))
            .map_err(|why| format!("cannot read {member}'s data: {why}"))
    }

    /// Reads the entries of all journals, each with its agent's member.
    fn journals(&self) -> Result<Vec<(String, Entry)>, Failure> {
        let mut entries = Vec::new();
        for line in &self.cluster.charter.agent {
            let path = journal_path(&self.cluster.root.join(format!("agent-{}/data", line.member)));
            let owner = Owner { name: line.key.name().clone(), cluster: line.cluster.clone() };
            let journal = Journal::open(&path, &owner).map_err(|why| {
                let message = format!("{}: {}", path.display(), chain(&why));
                Failure::local(LocalReason::GuaranteeBroken, message)
            })?;
            entries.extend(journal.entries().map(|entry| (line.member.to_string(), entry.clone())));
        }
        Ok(entries)
    }

    /// Returns whether every executor has reported the decision as effective.
    fn is_effective(&self, decision: &Decision) -> bool {
        decision.proposal.executor.iter().all(|agent| {
            let mut reports = self.outcomes.iter().map(|outcome| &outcome.report.statement);
            reports.any(|it| {
                it.number == decision.number && it.agent == *agent && it.effect == Effect::Effective
            })
        })
    }

    /// Returns the first decision of `kind`, which must be effective.
    fn effective(&self, kind: Kind) -> Result<&Decision, String> {
        let first = self.decisions.iter().find(|it| it.proposal.kind == kind);
        first
            .filter(|it| self.is_effective(it))
            .ok_or_else(|| format!("the log has no effective {kind}"))
    }

    fn operators(decision: &Decision) -> Vec<&str> {
        let voters = decision.votes.lines.iter().map(|line| last(&line.name));
        voters.filter(|voter| OPERATORS.contains(voter)).collect()
    }

    fn ban(&self) -> Finding {
        let banned = self.record.banned;
        let (proposal, target) =
            (&self.effective(Kind::BanPeer)?.proposal, format!("member:{banned}"));
        let evidence = files::read_bytes(&self.cluster.root.join(format!("{banned}-votes.json")));
        let evidence = Digest::of(&evidence.map_err(|why| why.message.clone())?);
        let is_proven = proposal.target.as_str() == target && proposal.evidence.contains(&evidence);
        ensure(is_proven, format!("the decision does not name {banned} and its evidence"))?;
        for member in self.cluster.members().iter().filter(|member| *member != banned) {
            let bans = self.read(member, read_settings)?.banned;
            ensure(bans.contains(&target), format!("{member} has not banned {banned}"))?;
        }
        let height = self.read(banned, read_blocks)?.len();
        ensure(height < self.record.stalled_at, format!("{banned} got blocks up to {height}"))?;
        Ok(format!("every other member has banned {banned}, which got no block after {height}"))
    }

    fn view_change(&self) -> Finding {
        self.effective(Kind::ForceViewChange)?;
        let stalled_at = self.record.stalled_at;
        for member in self.cluster.members().iter().filter(|member| *member != self.record.banned) {
            let (view, blocks) =
                (self.read(member, read_settings)?.view, self.read(member, read_blocks)?);
            ensure(view == 1, format!("{member} is in view {view}"))?;
            let producer = |height| if height > stalled_at { SURVIVOR } else { PRIMARY };
            let is_handed_over =
                blocks.iter().all(|block| block.producer == producer(block.height));
            let message = format!("{member} has no blocks of {SURVIVOR} after {stalled_at}");
            ensure(is_handed_over && blocks.len() > stalled_at, message)?;
        }
        Ok(format!(
            "{PRIMARY} produced the blocks up to {stalled_at}, and {SURVIVOR} all later ones"
        ))
    }

    fn one_survivor(&self) -> Finding {
        self.effective(Kind::DeclareDead)?;
        let (kept, lost_at) = (self.read(SURVIVOR, read_blocks)?, self.record.lost_at);
        ensure(kept.len() > lost_at, format!("{SURVIVOR} has appended nothing after {lost_at}"))?;
        for member in self.cluster.members().iter().filter(|member| *member != SURVIVOR) {
            let is_kept = kept[..lost_at].starts_with(&self.read(member, read_blocks)?);
            ensure(is_kept, format!("{member} has blocks that {SURVIVOR} did not have"))?;
        }
        Ok(format!("{SURVIVOR} has every block of the dead members, and grew to {}", kept.len()))
    }

    fn single_effect(&self) -> Finding {
        for member in self.cluster.members() {
            let starts = self.read(&member, read_starts)?.join(", ");
            let expected = if member == SURVIVOR { "normal, single" } else { "normal" };
            ensure(starts == expected, format!("the starts of {member} were: {starts}"))?;
        }
        Ok(format!("{SURVIVOR} started with --single exactly once; no dead member started again"))
    }

    fn budget(&self) -> Finding {
        let (spared, next) = (self.record.spared, self.record.next_allowed);
        let target = format!("member:{spared}");
        let decided = self.decisions.iter().find(|it| it.proposal.target.as_str() == target);
        ensure(decided.is_none_or(|it| it.time.get() >= next), "the second ban came too early")?;
        for member in self.cluster.members().iter().filter(|_| decided.is_none()) {
            let bans = self.read(member, read_settings)?.banned;
            ensure(!bans.contains(&target), format!("{member} has banned {spared}"))?;
        }
        Ok(format!("{spared} was not banned while the budget was exhausted"))
    }

    /// Verifying the log has already checked each decision's votes against the charter.
    fn authority(&self) -> Finding {
        for kind in [Kind::BanPeer, Kind::ForceViewChange] {
            let operators = Self::operators(self.effective(kind)?);
            ensure(operators.is_empty(), format!("{} voted on {kind}", list(&operators)))?;
        }
        let operators = Self::operators(self.effective(Kind::DeclareDead)?);
        ensure(operators.len() >= 2, "the declaration lacks two operators")?;
        Ok(format!(
            "agents alone decided the ban and view change, {} the declaration",
            list(&operators)
        ))
    }

    fn token_monotone(&self, journals: &[(String, Entry)]) -> Finding {
        let numbers: Vec<u64> = self.decisions.iter().map(|it| it.number.get()).collect();
        let is_gapless = numbers.iter().zip(1..).all(|(number, expected)| *number == expected);
        ensure(is_gapless, format!("the decisions have the numbers {numbers:?}"))?;
        for (member, entry) in journals {
            let mut decisions = self.decisions.iter();
            let is_logged =
                decisions.any(|it| it.token() == entry.token && it.proposal.id() == entry.proposal);
            ensure(is_logged, format!("{member}'s journal has the unknown token {}", entry.token))?;
        }
        Ok(format!("the journals hold only the log's tokens 1.1 to 1.{}", numbers.len()))
    }

    fn no_double_execution(&self, journals: &[(String, Entry)]) -> Finding {
        for kind in [Kind::BanPeer, Kind::ForceViewChange, Kind::DeclareDead] {
            let proposal = &self.effective(kind)?.proposal;
            let started = journals
                .iter()
                .filter(|(_, it)| it.proposal == proposal.id() && it.started.is_some());
            let started: Vec<_> = started.map(|(member, it)| (member.as_str(), it.phase)).collect();
            let expected: Vec<_> =
                proposal.executor.iter().map(|it| (last(it.as_str()), Phase::Done)).collect();
            ensure(started == expected, format!("{kind} was started by {started:?}"))?;
        }
        Ok("each executor ran its action once, and no other agent did".to_owned())
    }

    fn acknowledged_never_lost(&self) -> Finding {
        let first = OPERATORS[0];
        let is_kept = Self::operators(self.effective(Kind::DeclareDead)?).contains(&first);
        ensure(is_kept, format!("the declaration lacks {first}'s vote"))?;
        Ok(format!("{first}'s vote, cast before the leader was killed, is in the decision"))
    }

    fn log_append_only(&self) -> Finding {
        for head in &self.record.heads {
            let is_prefix = self.roots.get(&head.size) == Some(&head.root);
            ensure(is_prefix, format!("the log has another root at size {}", head.size))?;
        }
        Ok("the final log extends the heads certified by the killed leader".to_owned())
    }

    fn replay_equal(&self) -> Finding {
        let is_equal = self.reported.iter().all(|hash| *hash == self.replayed);
        let message =
            format!("replay gives {}, the coordinators {:?}", self.replayed, self.reported);
        ensure(is_equal && !self.reported.is_empty(), message)?;
        Ok(format!("replaying the log gives the state of {} coordinators", self.reported.len()))
    }

    fn sign_once(&self) -> Finding {
        ensure(self.equivocations == 0, "the log has evidence against a Quorate key")?;
        Ok("no agent, operator or coordinator was caught signing two conflicting texts".to_owned())
    }
}
