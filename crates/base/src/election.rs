//! The arithmetic of a commit quorum's election. Voters and tools share it, so that a tool predicts what the voters do.

/// The smallest majority of this many voters.
#[inline]
pub fn majority(voters: u64) -> u64 {
    voters / 2 + 1
}

/// The votes for one candidate.
#[derive(Clone, Copy, Debug)]
pub struct Votes {
    /// The voters in the list, whether or not they vote.
    pub voters: u64,
    /// All votes, including the sure ones.
    pub given: u64,
    /// The votes of voters that have no doubt about the end of their files.
    pub sure: u64,
}

impl Votes {
    /// Whether these votes elect.
    ///
    /// One vote more than a majority shares two voters with every majority that has committed a write, so one of them
    /// may have lost it. A list of one or two has no such vote to spare. It elects with all its voters, or a torn write
    /// would stop it for good.
    pub fn elect(self) -> bool {
        let has_sure_majority = self.sure >= majority(self.voters);
        let has_spare_vote = self.given > majority(self.voters);
        let is_unanimous = self.given > 0 && self.given == self.voters;

        has_sure_majority || has_spare_vote || is_unanimous
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sure_majority_a_spare_vote_or_all_voters_elect() {
        for (voters, given, sure, expected) in [
            (0, 0, 0, false),
            (1, 0, 0, false),
            (1, 1, 0, true),
            (2, 1, 1, false),
            (2, 2, 0, true),
            (3, 1, 1, false),
            (3, 2, 1, false),
            (3, 2, 2, true),
            (3, 3, 0, true),
            (4, 2, 2, false),
            (4, 3, 2, false),
            (4, 3, 3, true),
            (5, 3, 2, false),
            (5, 3, 3, true),
            (5, 4, 0, true),
        ] {
            let votes = Votes { voters, given, sure };
            assert_eq!(votes.elect(), expected, "{votes:?}");
        }
    }
}
