//! The series of a fragment, with the labels or groups that its tiles number.

use crate::bind::{GroupMap, roster_without_name};
use crate::fragment::Fragment;
use crate::meter::Meter;
use crate::op::{OpError, OperatorRuntime};
use crate::roster::SharedRoster;
use crate::source::SampleScan;

/// The tables of a fragment over one scan. They are charged until the fragment has run.
#[derive(Debug)]
pub struct BoundSeries {
    /// The series, or groups, that tiles will number.
    pub(super) roster: SharedRoster,
    /// Of an aggregation, the group of each series.
    pub(super) group_of: Vec<u32>,
    pub(super) bytes: usize,
}

impl BoundSeries {
    /// Names or groups the series of `scan`.
    ///
    /// # Errors
    /// When a limit is exceeded, or the query was canceled.
    pub fn bind(
        fragment: &Fragment,
        scan: &dyn SampleScan,
        rt: &dyn OperatorRuntime,
    ) -> Result<Self, OpError> {
        let mut meter = Meter::new(rt);
        let drops_name = fragment.drops_name();
        let GroupMap { groups: roster, of: group_of } = match &fragment.aggregate {
            Some(aggregate) => scan.groups(&aggregate.grouping, drops_name, &mut meter)?,
            None => {
                let mut groups = scan.roster();
                if drops_name {
                    groups = roster_without_name(&groups, &mut meter)?;
                }
                GroupMap { groups, of: vec![] }
            }
        };
        Ok(Self { roster, group_of, bytes: meter.finish()? })
    }

    /// The series, or groups, that tiles will number.
    #[must_use]
    pub const fn roster(&self) -> &SharedRoster {
        &self.roster
    }

    /// Releases the memory of tables that will not be used.
    pub fn discard(self, rt: &dyn OperatorRuntime) {
        rt.release(self.bytes);
    }
}
