//! Bipartite matching by augmenting paths (Kuhn's algorithm).

use std::collections::{BTreeMap, BTreeSet};

/// Gives each of `needing` its own partner. `candidates` lists the possible ones in order of preference, and `fits`
/// decides; it is called only as far as necessary. Returns the owner of each partner that is taken.
///
/// # Errors
/// The first one for which no partner is left.
pub(crate) fn assign<C: IntoIterator<Item = usize>>(
    needing: impl IntoIterator<Item = usize>,
    candidates: impl Fn(usize) -> C,
    mut fits: impl FnMut(usize, usize) -> bool,
) -> Result<BTreeMap<usize, usize>, usize> {
    let mut owners = Owners::default();
    for one in needing {
        if !augment(one, &candidates, &mut fits, &mut owners, &mut BTreeSet::new()) {
            return Err(one);
        }
    }
    Ok((0..owners.0.len()).filter_map(|partner| Some((partner, owners.of(partner)?))).collect())
}

/// Indexed by partner, because each search skips up to thousands of partners that are taken.
#[derive(Default)]
struct Owners(Vec<Option<usize>>);

impl Owners {
    fn of(&self, partner: usize) -> Option<usize> {
        *self.0.get(partner)?
    }

    fn set(&mut self, partner: usize, owner: usize) {
        if self.0.len() <= partner {
            self.0.resize(partner + 1, None);
        }
        self.0[partner] = Some(owner);
    }
}

fn augment<C: IntoIterator<Item = usize>>(
    one: usize,
    candidates: &impl Fn(usize) -> C,
    fits: &mut impl FnMut(usize, usize) -> bool,
    owners: &mut Owners,
    visited: &mut BTreeSet<usize>,
) -> bool {
    for partner in candidates(one) {
        if owners.of(partner).is_none() && fits(one, partner) {
            owners.set(partner, one);
            return true;
        }
    }
    for partner in candidates(one) {
        let Some(owner) = owners.of(partner) else { continue };
        if fits(one, partner) && visited.insert(partner) && augment(owner, candidates, fits, owners, visited) {
            owners.set(partner, one);
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_choice_is_revised() {
        let fits = |one, partner| one == 0 || partner == 7;
        assert_eq!(assign([0, 1], |_| vec![7, 8], fits), Ok(BTreeMap::from([(7, 1), (8, 0)])));
        assert_eq!(assign([0, 1, 2], |_| vec![7, 8], fits), Err(2));
    }
}
