//! The encoding of an evidence leaf.

use super::LeafError;
use super::block::Blocks;
use crate::evidence::Evidence;
use crate::merkle::MAX_PROOF;
use crate::text::{TextReader, TextWriter};

impl Evidence {
    pub(crate) fn parse(text: &str) -> Result<Self, LeafError> {
        let mut blocks = Blocks::split(text)?;
        let header = blocks.next("the header")?;
        let a = blocks.note("note A")?;
        let b = blocks.note("note B")?;
        blocks.finish()?;
        let mut reader = TextReader::start(header, Self::FIRST_LINE)?;
        let evidence = Self {
            origin: reader.value("origin")?,
            epoch: reader.value("epoch")?,
            time: reader.value("time")?,
            kind: reader.value("kind")?,
            key: reader.value("key")?,
            prefix: reader.optional_with("prefix", |hash| hash.parse().ok())?,
            proof: reader.ordered("proof", MAX_PROOF)?,
            a,
            b,
        };
        reader.finish()?;
        Ok(evidence)
    }

    pub(crate) fn to_text(&self) -> String {
        let mut writer = TextWriter::start(Self::FIRST_LINE);
        writer
            .line("origin", &self.origin)
            .line("epoch", self.epoch)
            .line("time", self.time)
            .line("kind", self.kind)
            .line("key", &self.key);
        if let Some(prefix) = self.prefix {
            writer.line("prefix", prefix);
        }
        for hash in &self.proof {
            writer.line("proof", hash);
        }
        format!("{}\n{}\n{}", writer.finish(), self.a, self.b)
    }
}
