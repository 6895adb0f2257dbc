//! Pins the new hosts' commands in their amendment, and shows them to each operator who signs it.

use quorate_attest::charter::Charter;
use quorate_attest::key::VerifierKey;

use super::Guide;
use crate::failure::Failure;
use crate::guide::console::Console;
use crate::join::{Grant, pinned};

impl Guide<'_> {
    fn settings_topic(&self) -> String {
        format!("join/{}/settings", self.cluster)
    }

    /// Returns `draft` with the pins of `grants`, and posts their texts for the other signers.
    pub(super) async fn pin_settings(
        &mut self,
        old: &Charter,
        draft: &Charter,
        grants: &[Grant],
    ) -> Result<Charter, Failure> {
        let (mailbox, client) = (self.find_mailbox(old).await, &self.session.client);
        let (charter, texts) = pinned::pin(draft, grants, &[])?;
        if let Some(id) = mailbox {
            client.post_letter(id, &self.settings_topic(), pinned::encode(&texts)?).await?;
        }
        self.memory.growth.settings = texts;
        Ok(charter)
    }

    /// Collects the texts that a draft's author has left in the mailbox.
    pub(super) async fn fetch_settings(&mut self, old: &Charter) {
        let mut sources = Vec::new();
        if let Some(id) = self.find_mailbox(old).await {
            let letters = self.session.client.read_letters(id, &self.settings_topic()).await;
            sources.extend(letters.into_iter().flatten().map(|letter| letter.body));
        }
        let known = &mut self.memory.growth.settings;
        for text in sources.iter().flat_map(|bytes| pinned::parse(bytes)) {
            if !known.contains(&text) {
                known.push(text);
            }
        }
    }

    /// Shows all that `new` pins beyond `old`. A digest without its text is refused, because its signer
    /// would approve commands unseen.
    pub(super) fn show_settings(&self, old: &Charter, new: &Charter) -> Result<(), Failure> {
        let mut shown = Vec::new();
        for line in new.rule.iter().filter(|line| !old.rule.contains(line)) {
            let key = pinned::pinned_key(line).and_then(|id| pinned::daemon_key(new, id));
            let Some(name) = key.map(VerifierKey::name) else { continue };
            let texts = self.memory.growth.settings.iter().find(|it| it.belongs_to(line));
            let texts = texts.ok_or_else(|| {
                Failure::unverified(format!(
                    "the amendment pins commands for {name} that are not here"
                ))
                .help("have the first signer repeat this command")
            })?;
            for file in texts.displayed(new) {
                if shown.contains(&file) {
                    self.console.explain(&format!("{name} gets the same {}.", file.0));
                    continue;
                }
                explain_file(self.console, &format!("{name} gets this {}", file.0), &file.1);
                shown.push(file);
            }
        }
        Ok(())
    }
}

/// Shows the lines of `text` below `heading`.
pub(super) fn explain_file(console: &dyn Console, heading: &str, text: &str) {
    console.explain(&format!("{heading}:"));
    for line in text.lines().filter(|line| !line.is_empty()) {
        console.explain(&format!("    {line}"));
    }
}
