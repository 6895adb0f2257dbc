//! The deployment's file and the TLS authority, which new hosts need from an operator's machine.

use std::path::{Path, PathBuf};

use quorate_attest::charter::{Charter, CoordinatorAddress};
use quorate_attest::id::MemberId;
use quorate_proto::planner::Agenda;

use super::Guide;
use crate::admission::{self, Standing};
use crate::deployment::HostPort;
use crate::description::{DeploymentFile, FILE};
use crate::failure::Failure;
use crate::membership;
use crate::tls;

impl Guide<'_> {
    /// Returns the folder with the authority's key, if this machine has it.
    pub(super) fn authority(&self) -> Option<PathBuf> {
        let given =
            self.args.deployment.as_deref().filter(|it| it.join(tls::AUTHORITY_KEY).exists());
        membership::authority_folder(given, &self.session.context)
    }

    pub(super) fn can_certify(&self) -> bool {
        self.args.own_ca || self.authority().is_some()
    }

    /// Reads the first file of this deployment that the machine has, or else exports one.
    pub(super) async fn deployment_file(
        &self,
        standing: &Standing,
        agenda: &Agenda,
    ) -> Result<DeploymentFile, Failure> {
        let given = self.args.deployment.as_deref();
        let folders = membership::folders(given, &self.session.context);
        let first = given.into_iter().chain([Path::new("")]);
        let paths = first.chain(folders.iter().map(PathBuf::as_path)).map(|it| it.join(FILE));
        for path in paths.filter(|path| path.exists()) {
            let file = DeploymentFile::read(&path)?;
            if file.network == standing.charter.origin.network {
                return Ok(file);
            }
        }
        let whole = Box::pin(self.with_lost_coordinators(standing, &agenda.lost)).await?;
        let exported =
            membership::export(&whole, &folders, Path::new(FILE)).map_err(|failure| {
                failure.help(format!(
                "copy another operator's {FILE} here, or add --deployment DIR, the directory that \
                 `quorate init` wrote"
            ))
            })?;
        exported.write().map_err(|failure| {
            failure.help(format!("run this in a writable directory without another {FILE}"))
        })?;
        self.console.explain(&format!(
            "This machine had no {FILE}, so it is exported to the current directory."
        ));
        exported.warnings.iter().for_each(|it| self.console.explain(&format!("warning: {it}")));
        Ok(exported.file)
    }

    /// Names the file that new hosts need, or says how to get it. A failure must not end a run that has
    /// recovered the cluster.
    pub(super) async fn file_for_hosts(&self, agenda: &Agenda) -> String {
        let found = async {
            let in_force = admission::signed_charter(self.session, 0).await?;
            let standing = Box::pin(admission::standing(self.session, &in_force)).await?;
            Box::pin(self.deployment_file(&standing, agenda)).await
        };
        match found.await {
            Ok(file) => file.path.display().to_string(),
            Err(failure) => format!("a valid {FILE} ({})", failure.with_help()),
        }
    }

    /// Adds the coordinators that a recovery has removed from the hosts of `lost`, so that an exported
    /// file gives their successors new ones.
    async fn with_lost_coordinators(
        &self,
        standing: &Standing,
        lost: &[MemberId],
    ) -> Result<Standing, Failure> {
        let (mut whole, mut earlier) = (standing.clone(), standing.charter.clone());
        while earlier.shares_hosts() && earlier.coordinators() < 3 && earlier.previous.is_some() {
            earlier =
                admission::signed_charter(self.session, earlier.epoch.get() - 1).await?.statement;
        }
        for agent in earlier.agents(&self.cluster).filter(|line| lost.contains(&line.member)) {
            let id = earlier.host_of(agent.key.name());
            let key = earlier.coordinator.iter().find(|key| earlier.node_id(key.name()) == id);
            let removed =
                id.zip(key).filter(|(id, _)| standing.charter.node_ids().all(|it| it != *id));
            let Some((id, key)) = removed else { continue };
            let Some(address) = self.address_of(id, &earlier) else { continue };
            whole.charter.coordinator.push(key.clone());
            whole.charter.set_host(id, &self.cluster, &agent.member);
            whole.coordinators.insert(id, address);
        }
        Ok(whole)
    }

    /// Returns where coordinator `id` of `charter` was. The first ones are only in the client's configuration.
    fn address_of(&self, id: u64, charter: &Charter) -> Option<CoordinatorAddress> {
        charter.coordinator_addresses().remove(&id).or_else(|| {
            let endpoint = self.session.context.endpoints.iter().find(|it| it.id == id)?;
            let client: HostPort = endpoint.address.parse().ok()?;
            let peer = HostPort { host: client.host.clone(), port: client.port.checked_add(1)? };
            Some(CoordinatorAddress { client: client.to_string(), peer: peer.to_string() })
        })
    }
}
