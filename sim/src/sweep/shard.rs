//! Shards of a seed range, so that several machines can split a sweep.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

/// The seeds `s` of a range with `s % of == index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The index of the shard, from 0.
    pub index: u64,
    /// The number of shards.
    pub of: u64,
}

impl Shard {
    /// The shard that has every seed.
    pub const ALL: Self = Self { index: 0, of: 1 };

    /// The first seed at or after `start`.
    pub fn first(self, start: u64) -> u64 {
        let behind = (self.index + self.of - start % self.of) % self.of;
        start.saturating_add(behind)
    }

    /// How many seeds of a range are in this shard.
    pub fn count(self, seeds: &Range<u64>) -> u64 {
        seeds.end.saturating_sub(self.first(seeds.start)).div_ceil(self.of)
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.of)
    }
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.split_once('/').and_then(|(index, of)| Some((index.parse().ok()?, of.parse().ok()?)));
        let (index, of) = parsed.ok_or_else(|| "write it as I/N, for example 0/4".to_owned())?;
        if index < of && of <= u64::from(u32::MAX) {
            Ok(Self { index, of })
        } else {
            Err(format!("shards of {of} are numbered from 0 to {}", u64::saturating_sub(of, 1)))
        }
    }
}

/// Seeds that ran: a shard of a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeedRange {
    /// The range.
    pub seeds: Range<u64>,
    /// The shard that ran.
    pub shard: Shard,
}

impl SeedRange {
    /// The number of seeds.
    pub fn count(&self) -> u64 {
        self.shard.count(&self.seeds)
    }

    /// Whether the ranges overlap, regardless of their shards.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.seeds.start.max(other.seeds.start) < self.seeds.end.min(other.seeds.end)
    }
}

impl fmt::Display for SeedRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.seeds.start, self.seeds.end)?;
        if self.shard == Shard::ALL { Ok(()) } else { write!(f, " shard {}", self.shard) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_is_in_exactly_one_shard() {
        for of in 1..6 {
            let mut seen = Vec::new();
            for index in 0..of {
                let shard = Shard { index, of };
                let first = shard.first(17);
                let mine: Vec<u64> = (17..60).filter(|seed| seed % of == index).collect();
                assert_eq!(mine.first(), Some(&first));
                assert_eq!(shard.count(&(17..60)), mine.len() as u64);
                seen.extend(mine);
            }
            seen.sort_unstable();
            assert_eq!(seen, (17..60).collect::<Vec<_>>());
        }
        assert_eq!(Shard { index: 3, of: 9 }.count(&(4..7)), 0);
        assert_eq!(Shard { index: 3, of: 9 }.count(&(4..12)), 0);
        assert_eq!(Shard { index: 3, of: 9 }.count(&(4..13)), 1);
    }

    #[test]
    fn shard_parses_from_index_and_count() {
        assert_eq!("1/4".parse(), Ok(Shard { index: 1, of: 4 }));
        for wrong in ["4/4", "0/0", "1", "-1/4", "a/b", "1/4/2"] {
            assert!(wrong.parse::<Shard>().is_err(), "{wrong}");
        }
    }
}
