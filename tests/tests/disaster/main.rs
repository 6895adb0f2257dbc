//! Quorate's own disasters and maintenance, through the command line: lost quorums, backups, new
//! members, certificates and charter changes.

mod adopt;
mod advice;
mod backup;
mod declare_dead;
mod doctor;
mod hosts;
mod membership;
mod past;
mod recover;
mod shared_hosts;
mod shipped;
mod starts;
mod stops;
mod system_file;
mod tls;
mod tutorial;
mod up;
mod upgrade;
