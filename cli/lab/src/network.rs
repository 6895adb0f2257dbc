//! The lab's network: bridges with no route out, and its faults.

use std::io;

use super::hosts::Machine;
use super::{Host, Result, Site, failed, process};

/// The ports on which `init` and `up` let coordinators and agents listen.
const QUORATE_PORTS: &str = "7700-7749";

/// Returns the routing rules that drop all of a host's TCP (6) and UDP (17) traffic but Quorate's.
/// The protocols' names would need `/etc/protocols`, which a minimal system lacks.
fn member_rules() -> [String; 9] {
    [
        format!("pref 10 ipproto 6 dport {QUORATE_PORTS} goto 30"),
        format!("pref 11 ipproto 6 sport {QUORATE_PORTS} goto 30"),
        "pref 20 iif eth0 ipproto 6 blackhole".to_owned(),
        "pref 21 iif eth0 ipproto 17 blackhole".to_owned(),
        "pref 30 lookup local".to_owned(),
        format!("pref 40 ipproto 6 dport {QUORATE_PORTS} lookup main"),
        format!("pref 41 ipproto 6 sport {QUORATE_PORTS} lookup main"),
        "pref 50 ipproto 6 unreachable".to_owned(),
        "pref 51 ipproto 17 unreachable".to_owned(),
    ]
}

impl Site {
    pub(super) fn add_bridge(&self, segment: u32) -> Result<()> {
        let line = format!("link add br{segment} up type bridge");
        self.sandbox.ip(None, &[line]).map_err(|why| failed("create a bridge", why))
    }

    /// Connects a host whose first process is `pid`.
    pub(super) fn plug_in(&self, machine: &Machine, pid: i32) -> io::Result<()> {
        let Machine { address, segment, .. } = machine;
        let cable = [
            format!("link add port{pid} type veth peer name eth0 netns {pid}"),
            format!("link set port{pid} master br{segment} up"),
        ];
        self.sandbox.ip(None, &cable)?;
        // The peers' ARP entries stay right across a boot.
        let card = [
            "link set lo up".to_owned(),
            format!("address add {address}/24 dev eth0"),
            format!("link set eth0 address 02:00:00:00:00:{:02x} up", address.octets()[3]),
        ];
        self.sandbox.ip(Some(pid), &card)
    }

    /// Disconnects the hosts with these first processes.
    pub(super) fn unplug(&self, pids: impl Iterator<Item = i32>) -> io::Result<()> {
        let lines: Vec<String> = pids.map(|pid| format!("link set port{pid} nomaster")).collect();
        self.sandbox.ip(None, &lines)
    }

    /// Lets `hosts` reach only each other, also after a boot. Other packets are lost without a reply.
    pub(crate) fn partition(&self, hosts: &[Host]) -> Result<()> {
        let mut rack = self.rack.blocking_lock();
        rack.segments += 1;
        let segment = rack.segments;
        drop(rack);
        self.add_bridge(segment)?;
        self.move_to(hosts, segment)
    }

    /// Returns `hosts` to the main network.
    pub(crate) fn reconnect(&self, hosts: &[Host]) -> Result<()> {
        self.move_to(hosts, 0)
    }

    fn move_to(&self, hosts: &[Host], segment: u32) -> Result<()> {
        let (mut rack, mut lines) = (self.rack.blocking_lock(), Vec::new());
        for host in hosts {
            let machine = &mut rack.machines[host.index()];
            machine.segment = segment;
            let line = |pid| format!("link set port{pid} master br{segment}");
            lines.extend(machine.power.as_ref().map(|first| line(first.pid)));
            self.note(format_args!("{host} is on network {segment}"));
        }
        self.sandbox.ip(None, &lines).map_err(|why| failed("change the network", why))
    }

    /// Drops the traffic between a host's member and other hosts, until a power cut or
    /// [`Self::reconnect_member`]. Coordinators and agents still reach each other.
    pub(crate) fn cut_member(&self, host: Host) -> Result<()> {
        self.filter(host, true)
    }

    /// Ends [`Self::cut_member`].
    pub(crate) fn reconnect_member(&self, host: Host) -> Result<()> {
        self.filter(host, false)
    }

    /// Drops the traffic of the member's peer ports. The client port is spared, unless the member
    /// listens on no other.
    pub(crate) fn block_peers(&self, host: Host) -> Result<()> {
        let port = self.subject.port();
        let (low, high) = QUORATE_PORTS.split_once('-').unwrap_or_default();
        let others = format!(
            "ss -Hltn 'sport != :{port} and ( sport < :{low} or sport > :{high} ) and not src 127.0.0.1'"
        );
        let spared = match self.must(host, &others)?.trim() {
            "" => QUORATE_PORTS.to_owned(),
            _ => format!("{{ {QUORATE_PORTS}, {port} }}"),
        };
        // The numbers of TCP and UDP need no /etc/protocols.
        let ports = format!("meta l4proto {{ 6, 17 }} th dport != {spared} th sport != {spared}");
        self.filter_input(host, &format!("{ports} drop"))
    }

    /// Drops every packet that arrives at `host`. Its own packets still reach the others.
    pub(crate) fn block_input(&self, host: Host) -> Result<()> {
        self.filter_input(host, "drop")
    }

    /// Ends [`Self::block_peers`] and [`Self::block_input`], as a power cut does.
    pub(crate) fn unblock(&self, host: Host) -> Result<()> {
        self.filter_input(host, "accept")
    }

    fn filter_input(&self, host: Host, rule: &str) -> Result<()> {
        let Some(first) = self.first_process(host) else { return Ok(()) };
        let rules = format!(
            "table ip fault; delete table ip fault; table ip fault {{ chain in {{ \
             type filter hook input priority 0; iifname eth0 {rule}; }}; }}"
        );
        self.note(format_args!("{host}: for arriving packets, {rule}"));
        process::succeed(self.sandbox.as_root(first, "--net").args(["nft", &rules]))
            .map_err(|why| failed(format_args!("filter the packets of {host} with nft"), why))
    }

    fn filter(&self, host: Host, is_cut: bool) -> Result<()> {
        let mut rack = self.rack.blocking_lock();
        let machine = &mut rack.machines[host.index()];
        let Some(first) = machine.power.as_ref().filter(|_| machine.is_cut != is_cut) else {
            return Ok(());
        };
        let rules = |verb| member_rules().map(|rule| format!("rule {verb} {rule}")).to_vec();
        // The kernel's first rule would accept incoming packets before the others are asked.
        let (verb, lines) = if is_cut {
            ("cut off", [rules("add"), vec!["rule del pref 0".to_owned()]])
        } else {
            ("reconnect", [vec!["rule add pref 0 lookup local".to_owned()], rules("del")])
        };
        let what = format!("{verb} the member on {host}");
        self.sandbox.ip(Some(first.pid), &lines.concat()).map_err(|why| failed(&what, why))?;
        machine.is_cut = is_cut;
        self.note(what);
        Ok(())
    }
}
