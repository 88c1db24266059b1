//! How sorted sets are saved, rewritten as commands, digested and checked.

use super::{Commands, DataType, Written};
use crate::store::digest::Digest;
use base::num::{F64_TEXT_MAX, format_f64};
use keyspace::ZSet;
use persist::visitor::KeyMeta;
use persist::writer::{Sink, Writer};

impl DataType for &ZSet {
    fn encoding_name(self) -> &'static str {
        self.encoding()
    }

    fn begin_rdb<K: Sink>(self, w: &mut Writer<K>, meta: &KeyMeta<'_>) -> Written {
        match self.as_listpack() {
            Some(listpack) => w.zset_listpack(meta, listpack.as_bytes()),
            // Its members follow from the highest score down, as Redis writes them: its loader inserts at the head of its list.
            None => w.zset_begin(meta, self.len() as u64),
        }
    }

    fn rewrite(self, key: &[u8], out: &mut dyn Commands) -> Written {
        self.iter().try_for_each(|(member, score)| {
            out.item("ZADD", key, &[format_f64(score, &mut [0; F64_TEXT_MAX]), member.as_bytes(&mut [0; 20])])
        })
    }

    fn digest(self, digest: &mut Digest) {
        for (member, score) in self.iter() {
            digest.add_sequence(&[member.as_bytes(&mut [0; 20]), score_text(score).as_bytes()]);
        }
    }

    fn describe(self, out: &mut dyn Commands) -> Written {
        // Adding 0 turns −0 into 0, as a packed sorted set does.
        self.iter()
            .try_for_each(|(member, score)| out.command(&[&(score + 0.0).to_be_bytes(), member.as_bytes(&mut [0; 20])]))
    }

    fn is_ordered(self) -> bool {
        true
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn verify(self) {
        let forwards: Vec<_> = self.iter().collect();
        let backwards = self.iter_back_from(self.len().wrapping_sub(1));
        assert!(backwards.eq(forwards.iter().rev().copied()), "a sorted set reads the same from both ends");
        for (rank, (member, _)) in forwards.iter().enumerate() {
            assert_eq!(self.rank(&member.to_vec()), Some(rank), "a member is found where the order has it");
        }
    }

    #[cfg(any(test, debug_assertions, feature = "fuzz"))]
    fn probes(self) -> &'static [&'static str] {
        &[
            "ZREVRANGE K 0 -1 WITHSCORES",
            "ZADD K -inf L",
            "ZREVRANGE K 0 -1",
            "ZADD K 1.5 5",
            "ZADD K 0 5 7 a",
            "ZRANGEBYLEX K - +",
            "ZREVRANGEBYSCORE K +inf -inf",
            "ZRANK K 5",
            "ZPOPMIN K",
            "ZINCRBY K 1 a",
            "ZREM K L",
            "ZREMRANGEBYRANK K 0 1",
        ]
    }
}

/// A score as Redis spells it in digests since 7.2: in the fewest digits, and with an exponent sooner than in replies.
fn score_text(score: f64) -> String {
    if !score.is_finite() || score == 0.0 {
        return score.to_string();
    }
    let scientific = format!("{:e}", score.abs());
    let (digits, exponent) = scientific.split_once('e').expect("the format has an exponent");
    let (digits, exponent): (String, i32) = (digits.replace('.', ""), exponent.parse().expect("a small number"));
    let after = exponent - (digits.len() as i32 - 1);
    let is_short = if after >= 0 { exponent < digits.len() as i32 + 7 } else { after > -7 || exponent.abs() < 4 };
    let sign = if score < 0.0 { "-" } else { "" };
    if is_short {
        return score.to_string();
    }
    let (first, rest) = digits.split_at(1);
    format!("{sign}{first}{}{rest}e{exponent:+}", if rest.is_empty() { "" } else { "." })
}
