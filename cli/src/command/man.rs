//! `quorate man DIR`: writes the man pages.

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Command, CommandFactory};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use quorate_ops::failure::Failure;
use quorate_platform::file::{self, Replace};
use serde::Serialize;

use crate::command::Cli;
use crate::env::Env;
use crate::exit::CommandResult;
use crate::output::{Paper, View};

/// Arguments of `man`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  quorate man ~/.local/share/man/man1
  quorate man /usr/local/share/man/man1

Pages of the same names are replaced.")]
pub(crate) struct ManArgs {
    /// The directory for the pages; it is created if it is missing
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

#[derive(Serialize)]
struct ManPagesView {
    directory: String,
    pages: Vec<String>,
}

impl View for ManPagesView {
    fn draw(&self, paper: &mut Paper) {
        paper.line(format_args!("wrote {} man pages to {}", self.pages.len(), self.directory));
    }
}

/// Writes one page for each command.
pub(crate) fn run(args: &ManArgs, env: &Env) -> CommandResult {
    let directory = &args.directory;
    std::fs::create_dir_all(directory).map_err(|why| Failure::file(directory, why))?;
    let mut root = Cli::command();
    root.build();
    let mut pages = Vec::new();
    write(&root, directory, &mut pages)?;
    env.succeed(&ManPagesView { directory: directory.display().to_string(), pages })
}

fn write(command: &Command, directory: &Path, pages: &mut Vec<String>) -> Result<(), Failure> {
    let source = concat!("quorate ", env!("CARGO_PKG_VERSION"));
    let man = Man::new(command.clone()).source(source).manual("Quorate Manual");
    let path = directory.join(man.get_filename());
    render(&man, command)
        .and_then(|page| file::replace(&path, &page, Replace::DURABLE))
        .map_err(|why| Failure::file(&path, why))?;
    pages.push(man.get_filename());
    let mut visible = command.get_subcommands().filter(|verb| !verb.is_hide_set());
    visible.try_for_each(|verb| write(verb, directory, pages))
}

/// Renders the usual sections, and the text after the help with its line breaks.
fn render(man: &Man, command: &Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    if let Some(examples) = command.get_after_help() {
        let mut roff = Roff::new();
        roff.control("SH", ["EXAMPLES"]).control("nf", []);
        for line in examples.to_string().lines().filter(|line| *line != "Examples:") {
            roff.text([roman(line)]);
        }
        roff.control("fi", []).to_writer(&mut page)?;
    }
    Ok(page)
}
