//! The demo's block of loopback ports, checked before anything starts.

use std::net::{Ipv4Addr, SocketAddr};

use quorate_ops::background::check_free;
use quorate_ops::failure::{Failure, LocalReason};

/// The number of members in the guarded cluster.
const MEMBERS: u16 = 5;
/// The range searched for a free block. It is below the ephemeral ports, so that no outgoing
/// connection takes a killed coordinator's port.
const SEARCHED: std::ops::Range<u16> = 20_000..32_000;
/// The distance between blocks. Seven coordinators need 25 ports.
const BLOCK: u16 = 32;

/// Consecutive ports: the reader's, two for each coordinator, the members', then the agents'.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ports {
    first: u16,
    coordinators: u16,
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

impl Ports {
    /// Checks the block that starts at `first`, or finds a free one if `first` is 0.
    pub(super) fn take(first: u16, coordinators: u16) -> Result<Self, Failure> {
        if first == 0 {
            // Concurrent demos start their search at different blocks.
            let firsts = SEARCHED.step_by(BLOCK.into());
            let (count, skipped) = (firsts.len(), std::process::id() as usize % firsts.len());
            let mut firsts = firsts.cycle().skip(skipped).take(count);
            return firsts.find_map(|first| Self::take(first, coordinators).ok()).ok_or_else(
                || {
                    Failure::local(LocalReason::PortBusy, "no free block of ports was found")
                        .help("choose a block with --port N")
                },
            );
        }
        let last = first.checked_add(2 * (coordinators + MEMBERS)).ok_or_else(|| {
            Failure::usage(format!("--port {first}: the block would end above 65535"))
        })?;
        (first..=last).try_for_each(|port| check_free(loopback(port))).map_err(|failure| {
            failure.help("choose another block with --port N, or --port 0 for any free one")
        })?;
        Ok(Self { first, coordinators })
    }

    /// Returns the address of the plain-text, read-only listener.
    pub(super) fn reader(self) -> SocketAddr {
        loopback(self.first)
    }

    /// Returns the coordinators' client ports. Each one's peer port follows it.
    pub(super) fn coordinators(self) -> impl Iterator<Item = u16> {
        (0..self.coordinators).map(move |index| self.first + 1 + 2 * index)
    }

    pub(super) fn members(self) -> impl Iterator<Item = (String, SocketAddr)> {
        let before = self.first + 2 * self.coordinators;
        (1..=MEMBERS).map(move |number| (format!("n{number}"), loopback(before + number)))
    }
}
