//! The action that a program proposes.

use quorate_proto::pb::v1 as pb;

/// An action to [propose](crate::Client::propose).
///
/// ```
/// use quorate_client::Action;
///
/// let deploy = Action::new("run", "action:deploy", "release 2.1").value("note", "any text");
/// let ban = Action::new("ban-peer", "member:n4", "it floods").param("ttl-ms", ["600000"]);
/// ```
#[derive(Debug, Clone, PartialEq)]
#[must_use]
pub struct Action {
    pub(crate) request: pb::BuildProposalRequest,
}

impl Action {
    /// Describes an action of `kind` on `target`, with the default executors.
    pub fn new(
        kind: impl Into<String>,
        target: impl Into<String>,
        reason: impl Into<String>,
    ) -> Self {
        let (kind, target, reason) = (kind.into(), target.into(), reason.into());
        Self { request: pb::BuildProposalRequest { kind, target, reason, ..Default::default() } }
    }

    /// Names the guarded cluster, which is needed if the charter has several.
    pub fn cluster(mut self, cluster: impl Into<String>) -> Self {
        self.request.cluster = cluster.into();
        self
    }

    /// Adds a parameter of one or two words.
    pub fn param(
        mut self,
        key: impl Into<String>,
        words: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let values = words.into_iter().map(Into::into).collect();
        self.request.params.push(pb::Param { key: key.into(), values });
        self
    }

    /// Sets a named text, such as a value of a run.
    pub fn value(mut self, key: impl Into<String>, text: impl Into<String>) -> Self {
        self.request.values.insert(key.into(), text.into());
        self
    }

    /// Adds an executing agent, by its id or key name, in place of the default ones.
    pub fn executor(mut self, agent: impl Into<String>) -> Self {
        self.request.executors.push(agent.into());
        self
    }

    /// Adds the digest of a piece of evidence.
    pub fn evidence(mut self, digest: impl Into<String>) -> Self {
        self.request.evidence.push(digest.into());
        self
    }
}
