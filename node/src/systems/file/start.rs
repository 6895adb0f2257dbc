//! A system file's part in the gate: the start command, its arguments, and the checks of an ordinary
//! start.

use std::ffi::OsString;
use std::path::Path;

use quorate_attest::charter::Charter;
use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::start::StartKind;
use quorate_attest::{mutant, terminal};
use quorate_proto::file;

use super::installation::{ASK, Installation, SystemTable};
use super::pending::Pending;
use super::placeholder::Values;
use super::settings::SystemFile;
use crate::host::launch::Launch;
use crate::host::program::QUOTED_CHARS_MAX;
use crate::host::{GateConfig, Place};

/// The reason why a system file forbids an ordinary start.
#[derive(Debug)]
pub enum StartRefused {
    /// This setting would start the member alone.
    Alone(String),
    /// The member would not join its cluster, for this reason.
    WouldBootstrap(String),
    /// Its data is in an unknown state. The text names the next step.
    Unfinished(String),
}

/// One start of a member that a system file describes.
#[derive(Debug)]
#[non_exhaustive]
pub struct FileStart {
    here: Installation,
    values: Values,
}

impl FileStart {
    /// Reads the file that `table`, an agent's `[adapter.system]`, names.
    pub(crate) fn new(
        table: &config::Value,
        names: (&ClusterId, &MemberId),
        (config, data_dir): (&Path, &Path),
        (gate, charter): (&GateConfig, &Charter),
    ) -> Result<Self, String> {
        let table: SystemTable = table.clone().try_deserialize().map_err(|why| why.to_string())?;
        let folder = file::parent(config);
        let file = SystemFile::read(&folder.join(&table.file)).map_err(|why| why.to_string())?;
        let here = Installation::new((file, &table), names, (folder, data_dir), gate)?;
        Ok(Self { values: here.values(Some(charter)), here })
    }

    /// Returns the program and the start of the file's `command`, with today's values, if it has one.
    pub fn command(&self) -> Option<(OsString, Launch)> {
        let words = self.here.file.command.as_ref()?.start_command(&self.values);
        let folder = Some(self.here.folder.clone());
        Some((words.first()?.into(), Launch::new(words, std::env::vars_os(), folder)))
    }

    /// Returns the start alone that the gate has just permitted.
    ///
    /// # Errors
    /// The agent's note of the preparation cannot be removed, so the member must not start.
    pub fn alone(&self, launch: Launch, start: Option<StartKind>) -> Result<Launch, String> {
        Pending::remove(&self.here.state)?;
        let arguments = self.here.file.steps_alone(start).arguments(&self.values);
        Ok(launch.with_arguments(arguments.into_iter().map(Into::into)))
    }

    /// Checks an ordinary start, and returns it with the arguments of a join. This call blocks.
    ///
    /// # Errors
    /// [`StartRefused`]. A `detect` that fails adds to `warnings` instead.
    pub fn ordinary(
        &self,
        launch: Launch,
        warnings: &mut Vec<String>,
    ) -> Result<Launch, StartRefused> {
        let Installation { file, state, gate, .. } = &self.here;
        let pending = Pending::read(state).map_err(StartRefused::Unfinished)?;
        if let Some(Pending::Alone(_)) = &pending {
            return Err(StartRefused::Unfinished(format!(
                "{} shows that its data was prepared to start alone, and is not restored yet; keep \
                 its agent running, and follow `quorate status`: a new declaration or a rejoin \
                 ends this",
                Pending::path(state).display()
            )));
        }
        if let Some(argument) = file.alone_argument_in(&launch, &self.values) {
            return Err(StartRefused::Alone(format!("{argument} in the command")));
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|why| StartRefused::Unfinished(why.to_string()))?;
        match runtime.block_on(self.here.detect(&self.values)) {
            Ok(Some(setting)) => return Err(StartRefused::Alone(setting)),
            Ok(None) => {}
            Err(why) => {
                warnings.push(format!("a setting that starts it alone was not checked: {why}"))
            }
        }
        if let Some(Pending::Join(arguments)) = pending {
            return Ok(launch.with_arguments(arguments.into_iter().map(Into::into)));
        }
        let is_readmitted = Place::look(gate).is_ok_and(|place| place.is_readmitted());
        if is_readmitted && !mutant::is("readmitted-bootstraps") {
            let has_data = runtime.block_on(self.here.has_data(&self.values));
            if !has_data.map_err(StartRefused::WouldBootstrap)? {
                let why = "it was readmitted, has no data, and no rejoin is under way";
                return Err(StartRefused::WouldBootstrap(why.to_owned()));
            }
        }
        Ok(launch)
    }
}

impl Installation {
    /// Returns the setting that `[alone] detect` finds.
    pub(super) async fn detect(&self, values: &Values) -> Result<Option<String>, String> {
        let Some(script) = &self.file.alone.detect else { return Ok(None) };
        let output = self.ask(script, values, ASK).await?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let found = printed.lines().next().filter(|line| line.len() <= QUOTED_CHARS_MAX);
        let place = format!("{} in line {} of {}", script.setting, script.line, self.file.name);
        match (output.status.code(), found) {
            (Some(0), Some(found)) => {
                Ok(Some(format!("{}, found by {place},", terminal::escape(found))))
            }
            (Some(0), None) => Ok(Some(format!("the setting or file that {place} finds"))),
            (Some(1), _) => Ok(None),
            (Some(_) | None, _) => Err(script.failure(&output)),
        }
    }
}
