//! A voter whose files may lack what it has acknowledged: how its vote counts, and when the doubt ends (rules 51 and 52).

use crate::quorum::formats::record::{Id, Position, Record};
use crate::quorum::formats::wire::Holding;
use aof::FileDoubt;
use base::election::Votes;
use repl::mutants::{Mutant, breaks};

/// Whether a voter with this doubt may vote for a candidate whose data reaches `position`.
pub fn allows(doubt: FileDoubt, position: Position) -> bool {
    doubt.last_mark.is_none_or(|(epoch, offset)| position >= Position { epoch, offset })
        || breaks(Mutant::QuorumIgnoresLastMark)
}

/// Whether these votes elect. `vote` returns the doubt of each voter that gives its vote.
pub fn elects(record: &Record, vote: impl Fn(Id) -> Option<FileDoubt>) -> bool {
    let is_sure = |doubt: FileDoubt| !doubt.may_lack_end || breaks(Mutant::QuorumDoubtCountsInFull);
    let votes = || record.voters.iter().filter_map(|voter| vote(voter.id));
    let given = votes().count() as u64;
    let sure = votes().filter(|doubt| is_sure(*doubt)).count() as u64;

    Votes { voters: record.voters.len() as u64, given, sure }.elect()
}

/// This server's doubt, and the position at which it ends.
#[derive(Clone, Copy, Debug, Default)]
pub struct OwnDoubt {
    doubt: FileDoubt,
    target: Option<Position>,
}

impl OwnDoubt {
    pub fn new(doubt: FileDoubt) -> Self {
        Self { doubt, target: None }
    }

    #[inline]
    pub fn get(self) -> FileDoubt {
        self.doubt
    }

    /// A primary of the latest epoch has had this position since the server's start. It has all that the server has helped to commit.
    /// Only the first one counts, because under load no replica ever has the latest.
    pub fn aim_at(&mut self, position: Position) {
        if !self.doubt.is_none() && self.target.is_none_or(|target| target.epoch < position.epoch) {
            self.target = Some(position);
        }
    }

    /// Ends the doubt once the server has stored the target, and returns whether it has. The last record has this epoch and end.
    pub fn settle(&mut self, holding: Holding, epoch: u64, record_end: u64) -> bool {
        let is_stored = holding.is_stored && holding.offset >= record_end;
        let has_ended =
            is_stored && self.target.is_some_and(|target| Position { epoch, offset: holding.offset } >= target);
        if has_ended {
            *self = Self::default();
        }
        has_ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::formats::record::Voter;

    /// Each letter is a voter: `s` gives a sure vote, `d` one in doubt, and `-` none.
    #[test]
    fn a_vote_in_doubt_needs_one_more_than_a_majority() {
        let cases = [("ss-", true), ("sd-", false), ("sdd", true), ("ddd", true), ("sss--", true), ("ssd--", false)];
        for (votes, expected) in cases.into_iter().chain([("sddd-", true), ("dd", true), ("d-", false), ("", false)]) {
            let voters = (0..votes.len()).map(|id| Voter { id: Id(id as u64), address: ("a".into(), 1) }).collect();
            let vote = |id: Id| match votes.as_bytes()[id.0 as usize] {
                b's' => Some(FileDoubt::default()),
                b'd' => Some(FileDoubt::END),
                _ => None,
            };
            assert_eq!(elects(&Record::new(Id(9), 1, 3, voters), vote), expected, "{votes}");
        }
    }
}
