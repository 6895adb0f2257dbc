//! The mark of an etcd member that is shut out.

use quorate_member::host::mark::MarkName;

/// etcd refuses a data directory with entries named `member` and `proxy` before it opens either, also with
/// `--force-new-cluster`. With this file alone it fails too, and founds no cluster.
pub(super) const MARK: MarkName =
    MarkName { file: "proxy", beside: "member/snap", data_key: "data_dir" };
