//! Why something is not archived or restored.

use std::io;
use std::path::{Path, PathBuf};

use crate::catalog::OutOfReach;
use crate::store::StoreError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A file of the store is there, and is not what it was.
    #[error("{file} is damaged: {why}")]
    Damaged { file: String, why: String },
    #[error(transparent)]
    OutOfReach(#[from] OutOfReach),
    #[error("{path}: {error}")]
    Local { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Log(#[from] binlog::OpenError),
    #[error("the log of the node cannot be read: {0}")]
    NodeLog(#[from] binlog::ReadError),
    /// What was asked for cannot be done.
    #[error("{0}")]
    Refused(String),
}

impl TransferError {
    /// Of a file of this host.
    pub(crate) fn local(path: &Path) -> impl Fn(io::Error) -> TransferError + use<> {
        let path = path.to_owned();
        move |error| TransferError::Local { path: path.clone(), error }
    }

    /// What an error while a file of a store was read means: the store, or what stands in the file.
    pub(crate) fn reading(file: &str, error: &io::Error) -> TransferError {
        match of_store(error) {
            Some(inner) => inner.into(),
            None => TransferError::damaged(file, error),
        }
    }

    /// What an error while something passed between a store and a file of this host means.
    pub(crate) fn copying(path: &Path) -> impl Fn(io::Error) -> TransferError + use<> {
        let local = TransferError::local(path);
        move |error| match of_store(&error) {
            Some(inner) => inner.into(),
            None => local(error),
        }
    }

    pub(crate) fn damaged(file: &str, why: impl std::fmt::Display) -> TransferError {
        TransferError::Damaged { file: file.to_owned(), why: why.to_string() }
    }

    /// Whether this file of the store is at fault.
    pub(crate) fn is_about(&self, wanted: &str) -> bool {
        self.file() == Some(wanted)
    }

    /// The file of the store that is at fault.
    pub(crate) fn file(&self) -> Option<&str> {
        match self {
            TransferError::Damaged { file, .. } => Some(file),
            TransferError::Store(
                StoreError::Missing { name, .. } | StoreError::Damaged { name, .. },
            ) => Some(name),
            _ => None,
        }
    }

    /// Whether files of the store are at fault, and not the way there.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            TransferError::Damaged { .. } => true,
            TransferError::Store(error) => {
                error.is_missing() || matches!(error, StoreError::Damaged { .. })
            }
            TransferError::OutOfReach(_)
            | TransferError::Local { .. }
            | TransferError::Log(_)
            | TransferError::NodeLog(_)
            | TransferError::Refused(_) => false,
        }
    }
}

/// The error of a store that caused one of input or output.
fn of_store(error: &io::Error) -> Option<StoreError> {
    error.get_ref()?.downcast_ref::<StoreError>().cloned()
}
