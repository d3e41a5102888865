//! The library's view of the caller's log.

use raft::prelude::{Entry, RaftState, Snapshot, Storage};
use raft::{GetEntriesContext, Result, StorageError};

use crate::abi::{BridgeEntry, BridgeStorage};

/// The most entries that one read with a size limit returns. The library's own limit counts
/// bytes, and our entries have almost none.
const ENTRIES_PER_READ_MAX: u64 = 4096;

pub struct CallerStorage {
    pub log: BridgeStorage,
    pub initial_state: RaftState,
}

impl CallerStorage {
    fn entry(&self, index: u64) -> Entry {
        BridgeEntry {
            index,
            term: (self.log.term)(self.log.context, index),
            membership: (self.log.is_membership)(self.log.context, index),
        }
        .to_entry()
    }
}

impl Storage for CallerStorage {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(self.initial_state.clone())
    }

    fn first_index(&self) -> Result<u64> {
        Ok((self.log.purged)(self.log.context) + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok((self.log.last)(self.log.context))
    }

    fn term(&self, index: u64) -> Result<u64> {
        if index < (self.log.purged)(self.log.context) {
            return Err(StorageError::Compacted.into());
        }
        if index > self.last_index()? {
            return Err(StorageError::Unavailable.into());
        }
        Ok((self.log.term)(self.log.context, index))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        let end = match max_size.into() {
            Some(_) => high.min(low + ENTRIES_PER_READ_MAX),
            // A scan for membership entries before a campaign, which must see the whole range.
            None => high,
        };
        Ok((low..end).map(|index| self.entry(index)).collect())
    }

    /// Only the index is filled in: the caller transfers the snapshot itself.
    fn snapshot(&self, _request_index: u64, to: u64) -> Result<Snapshot> {
        let index = (self.log.snapshot)(self.log.context, to);
        if index == 0 {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        let mut snapshot = Snapshot::default();
        snapshot.mut_metadata().index = index;
        Ok(snapshot)
    }
}
