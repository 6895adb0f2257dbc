//! The steps that every system's declaration and readmission share.

pub(crate) mod lineage;
pub(crate) mod readmit;
pub(crate) mod survivor;
