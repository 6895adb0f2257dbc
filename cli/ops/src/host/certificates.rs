//! Renews a daemon's certificate, and has the daemon reload it without a restart.

use rustix::process::{Signal, kill_process};

use super::{Host, Report};
use crate::background::Folder;
use crate::failure::{Failure, LocalReason};
use crate::renewal::Renewal;
use crate::tls;

impl Host<'_> {
    /// Converges `folder` and renews its certificate. The renewal comes second, so that this host's own
    /// coordinator can take the next request, unless the daemon needs it to pass its check.
    pub(super) async fn converge_and_renew(
        &self,
        folder: &Folder,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let chain = tls::inspect(&folder.path.join(tls::CERTIFICATE)).unwrap_or_default();
        if chain.first().is_some_and(|own| own.not_after.elapsed().is_ok()) {
            Box::pin(self.renew(folder, report)).await?;
            return Box::pin(self.converge(folder, report)).await.map_err(|failure| {
                match report.warnings.iter().find(|it| it.contains(tls::REQUEST)) {
                    Some(advice) => failure.help(advice.clone()),
                    None => failure,
                }
            });
        }
        Box::pin(self.converge(folder, report)).await?;
        Box::pin(self.renew(folder, report)).await
    }

    async fn renew(&self, folder: &Folder, report: &mut Report) -> Result<(), Failure> {
        let mut renewal = Renewal::new(self.file.authorities.as_deref(), self.options.dry_run);
        let must_reload = renewal.host(folder.role, &folder.config()).await?;
        report.changes.append(&mut renewal.changes);
        report.warnings.append(&mut renewal.warnings);
        let reload = format!("reload the {}", folder.role);
        if must_reload && folder.is_running() && self.change(report, reload) {
            self.reload(folder)?;
        }
        renewal.has_reloaded(&folder.config())
    }

    fn reload(&self, folder: &Folder) -> Result<(), Failure> {
        let (role, unit) = (folder.role, format!("quorate-{}", folder.role));
        if let Some(machine) = self.machine.as_ref().filter(|it| it.is_active(&unit)) {
            return machine.systemctl(&["reload", &unit]).map(drop);
        }
        let process = folder.process().ok_or(rustix::io::Errno::SRCH);
        let sent = process.and_then(|it| kill_process(it, Signal::HUP));
        sent.map_err(|why| {
            Failure::local(LocalReason::ServerFailed, format!("cannot reload the {role}: {why}"))
                .help("run this command as the user who started it")
        })
    }
}
