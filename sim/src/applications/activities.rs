//! The activities of a program that a run enables (swarm testing).
//!
//! A plan lists them after the name of its preset, so shrinking removes those that a failure does not need:
//! `api: "applications keys locks"`.

use std::collections::BTreeSet;
use std::fmt;

use quorate_sim::SplitMix;

/// Something that a program can do.
#[derive(Debug)]
pub(crate) struct ActivitySpec {
    /// The word in a plan.
    pub(crate) name: &'static str,
    /// How many of 1000 seeds enable it.
    pub(crate) per_mille: u32,
}

/// The enabled activities. Every subset is valid, also the empty one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Activities(BTreeSet<&'static str>);

impl Activities {
    pub(crate) fn draw(all: &[ActivitySpec], seed: u64) -> Self {
        let mut rng = SplitMix::labelled(seed, "activities");
        Self(all.iter().filter(|activity| rng.chance(activity.per_mille)).map(|activity| activity.name).collect())
    }

    /// # Errors
    /// The first unknown word.
    pub(crate) fn parse<'a>(all: &[ActivitySpec], words: impl Iterator<Item = &'a str>) -> Result<Self, &'a str> {
        let known = |word| all.iter().map(|activity| activity.name).find(|name| *name == word).ok_or(word);
        words.map(known).collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn has(&self, activity: &ActivitySpec) -> bool {
        self.0.contains(activity.name)
    }
}

/// The words that follow the name of the preset.
impl fmt::Display for Activities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|name| write!(f, " {name}"))
    }
}
