//! Connects the record of confirmed checks to the agent's start and to `quorate doctor`.

use quorate_attest::charter::Charter;
use quorate_member::host::confirmations::{Check, Unreliable};
use quorate_member::probe::Probe;
use quorate_proto::pb::v1::HostCheck;

use super::{Running, fences, probes};
use crate::adapters::Adapters;
use crate::config::Config;
use crate::legacy;

/// Registers the probes, and reads the record. The adapters have registered their own checks.
pub fn open_checks(config: &Config, charter: &Charter, adapters: &Adapters, is_new_agent: bool) {
    let (checks, configured) = (adapters.agent().confirmations(), probes::configured(config));
    for (member, probe) in &configured {
        checks.register(Check::Probe, member, &probe.setting());
    }
    for (member, address) in charter.member_addresses(&config.cluster) {
        if member != config.member
            && let Some(probe) = Probe::recorded(&member, &address, &configured)
        {
            checks.register(Check::Probe, &member, &probe.setting());
        }
    }
    for fence in &config.fence {
        let mut setting = fence.command.clone();
        setting.extend(fence.host_key.map(|key| key.to_string()));
        checks.register(Check::FenceProbe, &fence.member, &setting);
    }
    checks.open(&config.data_dir, legacy::standing_without_file(is_new_agent));
}

impl Running {
    /// Saves the record, and tests the power devices. The other checks are tested where they run.
    pub(super) fn confirm_checks(&mut self, adapters: &Adapters) {
        let mut tests = Vec::new();
        if let Some(devices) = adapters.power_proofs() {
            tests.extend(
                devices.members().map(|it| fences::test_power(it.clone(), devices.clone())),
            );
        }
        let saving = adapters.agent().confirmations().clone().keep_saved();
        let both = futures::future::join(saving, futures::future::join_all(tests));
        self.until_stopped("checks", async move {
            both.await;
        });
    }
}

/// Returns a finding for each check that does not count.
pub(super) fn findings(config: &Config, charter: &Charter, adapters: &Adapters) -> Vec<HostCheck> {
    let agent = adapters.agent();
    let finding = |found: Unreliable| {
        charter.member(&config.cluster, &found.member)?;
        let name = match found.check {
            Check::Probe => "probe",
            Check::FenceProbe => "fence",
            Check::HasData if found.is_contradicted || agent.has_held_data() => "has-data",
            // The rehearsal asks each device, and reports its standing with the answer.
            Check::Device | Check::HasData => return None,
        };
        Some(if found.is_contradicted {
            HostCheck::failed(name, found.fact(), found.next_step())
        } else {
            HostCheck::warning(name, found.fact(), found.next_step())
        })
    };
    agent.confirmations().unreliable().into_iter().filter_map(finding).collect()
}
