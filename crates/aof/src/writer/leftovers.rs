//! The files that a member needs only until it has caught up with its commit quorum.

use crate::jobs::Work;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Leftover {
    #[default]
    Absent,
    Needed,
    Outdated,
}

impl Leftover {
    fn needed_if(exists: bool) -> Self {
        if exists { Self::Needed } else { Self::Absent }
    }

    #[inline]
    fn outdate(&mut self) {
        if *self == Self::Needed {
            *self = Self::Outdated;
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Leftovers {
    /// The stored [`FileDoubt`](crate::FileDoubt).
    doubt: Leftover,
    /// The cut files beyond the newest few.
    old_cuts: Leftover,
}

impl Leftovers {
    /// What a load has found.
    pub fn new(has_doubt: bool, has_old_cuts: bool) -> Self {
        Self { doubt: Leftover::needed_if(has_doubt), old_cuts: Leftover::needed_if(has_old_cuts) }
    }

    /// A load that was given up may have stored a doubt.
    pub fn assume_doubt(&mut self) {
        self.doubt = Leftover::Needed;
    }

    #[inline]
    pub fn outdate_doubt(&mut self) {
        self.doubt.outdate();
    }

    pub fn outdate_old_cuts(&mut self) {
        self.old_cuts.outdate();
    }

    /// The next removal, which the caller starts.
    #[inline]
    pub fn take_job(&mut self) -> Option<Work> {
        if self.doubt == Leftover::Outdated {
            self.doubt = Leftover::Absent;
            return Some(Work::EndDoubt);
        }
        if self.old_cuts == Leftover::Outdated {
            self.old_cuts = Leftover::Absent;
            return Some(Work::RemoveOldCuts);
        }
        None
    }
}
