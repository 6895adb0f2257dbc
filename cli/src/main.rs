//! The binary `quorate`: parse, call, print.
//!
//! Reading order: [`args`] what can be typed, [`command`] one file per noun, [`output`] and
//! [`failure`] what is printed, [`exit`] how the process ends, [`demo`] the demo.

mod args;
mod checks;
mod clock;
mod command;
mod confirm;
mod connect;
mod demo;
mod evidence;
mod exit;
#[cfg(debug_assertions)]
mod failpoint;
mod failure;
mod files;
mod guard;
mod layout;
mod output;
mod remote;
mod signing;
mod view;

use std::process::ExitCode;

use clap::Parser;

use crate::args::Cli;
use crate::exit::Exit;
use crate::failure::Failure;

/// What a coordinator does is many small texts; glibc's allocator took a tenth of its time. This one is built
/// not to ask for huge pages: whoever waits most of the time would hold nearly twice the memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    #[cfg(debug_assertions)]
    failpoint::listen();
    let cli = match Cli::try_parse_from(args::typed()) {
        Ok(cli) => cli,
        Err(error) => return args::refused(error).into(),
    };
    let printer = cli.printer();
    let done = command::run(cli, printer);
    let exit = done.as_ref().map_or_else(|failure| failure.exit, |exit| *exit);
    command::service::finish(move || {
        if let Err(failure) = done {
            printer.fail(&failure);
        }
    });
    exit.into()
}

/// What a command returns: how to end, or why not.
type Done = Result<Exit, Failure>;

#[cfg(test)]
mod tests {
    /// A process that forbids itself huge pages forbids them to whatever it starts: the guarded member.
    #[test]
    fn the_allocator_leaves_huge_pages_to_whoever_we_start() {
        let of = |process: &str| {
            let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
            status.lines().find(|line| line.starts_with("THP_enabled")).map(str::to_owned)
        };
        assert_eq!(of("self"), of(&std::os::unix::process::parent_id().to_string()));
    }
}
