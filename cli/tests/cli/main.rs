//! Tests of the `quorate` program, run as a user runs it.

mod by_hand;
mod certificate;
mod daemons;
mod demo;
mod evidence;
mod first_start;
mod formats;
mod guides;
mod help;
mod init;
mod live;
mod offline;
mod parties;
mod run;
mod saved;
mod secrets;
mod sign;
mod support;
mod test_hosts;
mod up;
mod user_text;
