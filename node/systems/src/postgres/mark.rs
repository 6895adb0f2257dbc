//! The mark of a PostgreSQL member that is shut out.

use quorate_member::host::mark::MarkName;

/// Since version 12 the server refuses a data directory with a `recovery.conf`, before it replays any WAL.
/// `standby.signal` would change the role that readings and a later return go by, and could be promoted.
pub(super) const MARK: MarkName =
    MarkName { file: "recovery.conf", beside: "PG_VERSION", data_key: "data_dir" };
