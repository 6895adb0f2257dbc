//! Size limits of clusters and statements for each rules version.

use crate::note::{MAX_LINES, MAX_VOTE_LINES};

/// The limits of one version of the rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClusterLimits {
    /// Members of one cluster for which every kind of decision works with every supported agent.
    pub members: usize,
    /// Agents of one cluster, and so executors of one proposal.
    pub agents: usize,
    /// Parameters of one proposal. A declaration takes up to three for each member.
    pub params: usize,
    /// Signature lines under one vote text.
    pub votes: usize,
    /// Bytes of a proposal's text.
    pub proposal_bytes: usize,
    /// Bytes of an observation's text.
    pub observation_bytes: usize,
    /// Bytes of a leaf.
    pub leaf_bytes: usize,
}

impl ClusterLimits {
    pub(crate) const V1: Self = Self {
        members: 16,
        agents: 64,
        params: 64,
        votes: MAX_LINES,
        proposal_bytes: 8_192,
        observation_bytes: 8_192,
        leaf_bytes: 48_000,
    };

    pub(crate) const V2: Self = Self {
        members: 200,
        agents: 200,
        params: 664,
        votes: MAX_VOTE_LINES,
        // A void holds the proposal and a veto, whose reason can be long.
        proposal_bytes: 54_000,
        observation_bytes: 60_000,
        // The most that an entry bundle of tlog-tiles can hold.
        leaf_bytes: 65_535,
    };

    /// The limits that the parsers apply.
    pub(crate) const LARGEST: Self = Self::V2;
}
