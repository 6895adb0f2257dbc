//! The `quorate` binary.
//!
//! [`args`] parses the command line and [`command`] runs it. [`output`] and [`failure`] print the
//! result, and [`exit`] defines the exit codes. [`demo`] is the demo.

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

/// A coordinator makes many small allocations, on which glibc's allocator spent a tenth of its CPU
/// time. mimalloc is built without huge pages, which would nearly double an idle daemon's memory.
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

/// The result of a command.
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
