//! The operations behind the `quorate` command line, for any program to call.
//!
//! Functions return values or a [`Failure`], which has a stable reason. Nothing here parses a command
//! line, prompts or prints; an operation that reports progress takes a callback, and the guided
//! commands take a console.
//!
//! Each module imports only from those before it: [`failure`], [`clock`], [`files`], [`tls`], [`session`],
//! [`mailbox`], [`signing`], [`amendment`], [`round`], [`permit`], [`audit`], [`evidence`], [`checklist`],
//! [`upgrade`], [`deployment`], [`renewal`], [`background`], [`install`], [`door`], [`admission`],
//! [`description`], [`membership`], [`settle`], [`host`], [`local`], [`proposal`], [`advice`], [`draft`],
//! [`incarnation`], [`declare_dead`], [`hosts`], [`backup`], [`doctor`], [`guide`]. Start with
//! [`Session::open`].

pub mod admission;
pub mod advice;
pub mod amendment;
pub mod audit;
pub mod background;
pub mod backup;
pub mod checklist;
pub mod clock;
pub mod declare_dead;
pub mod deployment;
pub mod description;
pub mod doctor;
pub mod door;
pub mod draft;
pub mod evidence;
pub mod failure;
pub mod files;
pub mod guide;
pub mod host;
pub mod hosts;
pub mod incarnation;
pub mod install;
pub mod local;
pub mod mailbox;
pub mod membership;
pub mod permit;
pub mod proposal;
pub mod renewal;
pub mod round;
pub mod session;
pub mod settle;
pub mod signing;
pub mod tls;
pub mod upgrade;

pub use failure::Failure;
pub use session::Session;
