//! Bipartite matching by augmenting paths (Kuhn's algorithm).

use std::collections::{BTreeMap, BTreeSet};

/// Gives each of `needing` its own partner. `candidates` lists the possible ones in order of preference, and `fits`
/// decides; it is called only as far as necessary. Returns the owner of each partner that is taken.
///
/// # Errors
/// The first one for which no partner is left.
pub(crate) fn assign(
    needing: impl IntoIterator<Item = usize>,
    candidates: impl Fn(usize) -> Vec<usize>,
    mut fits: impl FnMut(usize, usize) -> bool,
) -> Result<BTreeMap<usize, usize>, usize> {
    let mut owners = BTreeMap::new();
    for one in needing {
        if !augment(one, &candidates, &mut fits, &mut owners, &mut BTreeSet::new()) {
            return Err(one);
        }
    }
    Ok(owners)
}

fn augment(
    one: usize,
    candidates: &impl Fn(usize) -> Vec<usize>,
    fits: &mut impl FnMut(usize, usize) -> bool,
    owners: &mut BTreeMap<usize, usize>,
    visited: &mut BTreeSet<usize>,
) -> bool {
    let (taken, free): (Vec<_>, Vec<_>) = candidates(one).into_iter().partition(|it| owners.contains_key(it));
    let partner = free.into_iter().find(|partner| fits(one, *partner)).or_else(|| {
        taken.into_iter().find(|&partner| {
            fits(one, partner)
                && visited.insert(partner)
                && augment(owners[&partner], candidates, fits, owners, visited)
        })
    });
    partner.inspect(|partner| _ = owners.insert(*partner, one)).is_some()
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
