//! Keeps a new coordinator from silencing the pages. Only the leader sends them, and a new coordinator
//! takes its sinks only from the file.

use std::time::Duration;

use quorate_platform::pace;

use super::{Applicant, Delivery};
use crate::description::{Host, Surroundings};
use crate::failure::Failure;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

impl Delivery<'_> {
    /// Refuses `new` coordinators without any sink while a running one has some. A file with an empty
    /// table `[sink]` says that this is meant.
    pub(crate) async fn check_sinks(&self, new: &[&Applicant]) -> Result<(), Failure> {
        let file = self.file;
        let hosts = new.iter().filter(|it| it.request.coordinator().is_some());
        let hosts = hosts.filter_map(|new| file.hosts.iter().find(|host| host.name == new.name));
        let silent = hosts.filter(|host| !file.has(&["sink"]) && self.lacks_sinks(host));
        let silent = Vec::from_iter(silent.map(|host| host.name.as_str()));
        let Some(session) = self.session.filter(|_| !silent.is_empty()) else { return Ok(()) };
        let client = session.client.clone().with_deadline(pace::extend(ANSWER_WITHIN));
        let mut answers = Box::pin(client.inspect_sinks()).await;
        // Those with sinks come first. Without any answer, it is not known that there are none.
        answers.sort_by_key(|(_, answer)| {
            answer.as_ref().map_or(2, |it| u8::from(it.sinks.is_empty()))
        });
        let best = answers.into_iter().next().map(|(_, answer)| answer).transpose()?;
        let Some(other) = best.filter(|it| !it.sinks.is_empty()) else { return Ok(()) };
        let names = Vec::from_iter(other.sinks.iter().map(|sink| sink.name.as_str())).join(", ");
        Err(Failure::config(format!(
            "{} has no sink for {}, so nobody would be paged while a coordinator there leads; \
             coordinator {} has these: {names}",
            file.path.display(),
            silent.join(", "),
            other.coordinator_id
        ))
        .help(
            "copy each [notify.sinks.NAME] of its coordinator.toml into the file as [sink.NAME], give the new \
             hosts that file and the sinks' secrets, and repeat this command. To go on without sinks for \
             now, end the file with the line [sink]",
        ))
    }

    fn lacks_sinks(&self, host: &Host) -> bool {
        let (charter, coordinators) = (&self.charter.statement, self.coordinators);
        let around = Surroundings { charter, coordinators, program: None };
        let has_sinks = |text: &String| {
            let settings = text.parse::<toml::Table>().unwrap_or_default();
            let sinks = settings.get("notify").and_then(|it| it.get("sinks")?.as_table());
            sinks.is_some_and(|all| !all.is_empty())
        };
        // The sinks do not depend on the coordinator's id.
        self.file.coordinator_files(host, 1, &around).is_ok_and(|it| !it.values().any(has_sinks))
    }
}
