//! A system file's part in the gate: the start command, its arguments, and the checks of an ordinary
//! start.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use quorate_attest::id::{ClusterId, MemberId};
use quorate_attest::start::StartKind;
use quorate_attest::{mutant, terminal};
use quorate_member::agent::Addresses;
use quorate_member::host::disk_identity::resolved;
use quorate_member::host::launch::Launch;
use quorate_member::host::pending::Pending;
use quorate_member::host::program::QUOTED_CHARS_MAX;
use quorate_member::host::{GateConfig, Place};
use quorate_platform::file;
use quorate_platform::state_file::{Body, Forget, Format, Header};

use super::installation::{ASK, Installation, SystemTable};
use super::placeholder::Values;
use super::settings::SystemFile;

/// A file in the agent's data directory. It records that the last effective start alone has left
/// a setting which `[alone] detect` finds, such as a member list with one entry.
const LASTING: Format<(), Forget> = Format::new(
    "system.alone",
    Header::Unchecked("quorate-system-alone", 1),
    Body::Text(|()| String::new(), |text| text.is_empty().then_some(())),
    "the survivor does not start with the setting of its start alone",
);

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
pub struct FileStart {
    pub(super) here: Installation,
    pub(super) values: Values,
    stays_alone: bool,
}

impl FileStart {
    /// Reads the file that `table`, an agent's `[adapter.system]`, names.
    pub fn new(
        table: &toml::Value,
        names: (&ClusterId, &MemberId),
        (config, data_dir): (&Path, &Path),
        (gate, members): (&GateConfig, &Addresses),
    ) -> Result<Self, String> {
        let table: SystemTable = quorate_platform::settings::convert(table.clone())?;
        let folder = file::parent(config);
        let file = SystemFile::read(&folder.join(&table.file)).map_err(|why| why.to_string())?;
        let here = Installation::new((file, &table), names, (folder, data_dir), gate)?;
        Ok(Self { values: here.values(Some(members)), here, stays_alone: false })
    }

    /// Adds whether the member is its cluster's only one, if the gate has a verified log.
    pub fn knowing(self, is_only_member: Option<bool>) -> Self {
        Self { stays_alone: self.here.stays_alone(is_only_member), ..self }
    }

    /// Returns the program and the start of the file's `command`, with today's values, if it has one.
    pub fn command(&self) -> Option<(OsString, Launch)> {
        let words = self.here.file.command.as_ref()?.start_command(&self.values);
        let folder = Some(self.here.folder.clone());
        Some((words.first()?.into(), Launch::new(words, std::env::vars_os(), folder)))
    }

    /// Returns the data directory that `[directories] data` prints, if the agent guards another one.
    pub async fn other_directory(&self) -> Option<PathBuf> {
        Box::pin(self.here.unguarded_data(&self.values)).await.ok()?
    }

    /// Returns whether the agent guards only the file's default directory, and that is empty.
    pub fn guards_unused_default(&self) -> bool {
        let default = resolved(Path::new(&self.here.file.data(&self.values)));
        default == self.here.data && self.here.is_empty() == Ok(true)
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
        let has_data = || runtime.block_on(self.here.has_data(&self.values));
        match runtime.block_on(self.here.detect(&self.values)) {
            // Without its data, the survivor would found an empty cluster.
            Ok(Some(_)) if self.stays_alone && has_data() == Ok(true) => {}
            Ok(Some(setting)) => return Err(StartRefused::Alone(setting)),
            Ok(None) => {}
            Err(why) => {
                warnings.push(format!("a setting that starts it alone was not checked: {why}"))
            }
        }
        if let Err(why) = runtime.block_on(self.here.check_complete(&self.values)) {
            if has_data() != Ok(false) {
                return Err(StartRefused::Unfinished(why));
            }
            // The gate has judged it as emptied, and its directories fill anew.
            warnings.extend(self.here.set_filled(&[]).err());
        }
        if let Some(Pending::Join(arguments)) = pending {
            return Ok(launch.with_arguments(arguments.into_iter().map(Into::into)));
        }
        let is_readmitted = Place::look(gate).is_ok_and(|place| place.is_readmitted());
        if is_readmitted
            && !mutant::is("readmitted-bootstraps")
            && !has_data().map_err(StartRefused::WouldBootstrap)?
        {
            let why = "it was readmitted, has no data, and no rejoin is under way";
            return Err(StartRefused::WouldBootstrap(why.to_owned()));
        }
        Ok(launch)
    }
}

impl Installation {
    /// Returns whether the member may start with the setting that its declaration has left. That founds
    /// no second cluster while every other gate is closed (*one-survivor*).
    pub(super) fn stays_alone(&self, is_only_member: Option<bool>) -> bool {
        is_only_member.is_some_and(|is| is || mutant::is("former-survivor-stays-alone"))
            && LASTING.inside(&self.state).read().is_some()
    }

    /// Records whether the start alone that has just worked has left such a setting.
    pub(super) async fn note_lasting_setting(&self, values: &Values) {
        let file = LASTING.inside(&self.state);
        let noted = match self.detect(values).await {
            Ok(None) => file.remove(),
            // One failure of the command must not lock the only member out.
            Ok(Some(_)) | Err(_) => file.write(&()),
        };
        if let Err(why) = noted {
            tracing::warn!(%why, "the survivor's next start may be refused");
        }
    }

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
