//! Named, typed parts of the replicated map.
//!
//! ```text
//! row of a table:  name | 00 | key        cell:  name | 01
//! ```

use std::borrow::Borrow;
use std::cell::OnceCell;
use std::collections::VecDeque;
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{EncodeKey, Key, State, decode, encode};
use crate::machine::StateRef;
use crate::tuning::TABLES;

const ROW: u8 = 0;
const CELL: u8 = 1;

/// One value of the state, or none.
pub struct Cell<T> {
    name: &'static str,
    value: PhantomData<fn() -> T>,
}

impl<T> Cell<T> {
    /// The cell of this name. Two constants of one name are one cell.
    ///
    /// # Panics
    /// The name is empty, or has a control character.
    pub const fn new(name: &'static str) -> Self {
        Self { name: checked(name), value: PhantomData }
    }
}

impl<T: Serialize + DeserializeOwned> Cell<T> {
    /// The cell's value, if any.
    ///
    /// ```
    /// # use quorate_core::typed::{Cell, State};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// const SUM: Cell<u64> = Cell::new("sum");
    ///
    /// assert_eq!(SUM.get(state), None);
    /// SUM.set(state, &7);
    /// assert_eq!(SUM.get(state), Some(7));
    /// ```
    pub fn get(&self, state: &State<'_>) -> Option<T> {
        state.read(self.name, &key_prefix(self.name, CELL))
    }

    /// Sets the value.
    ///
    /// ```
    /// # use quorate_core::typed::{Cell, State};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// const SUM: Cell<u64> = Cell::new("sum");
    ///
    /// SUM.set(state, &7);
    /// SUM.set(state, &8);
    /// assert_eq!(SUM.get(state), Some(8));
    /// ```
    pub fn set(&self, state: &mut State<'_>, value: &T) {
        state.write(self.name, key_prefix(self.name, CELL), value);
    }

    /// Replaces the value with the result of `change`, and returns the new value.
    ///
    /// ```
    /// # use quorate_core::typed::{Cell, State};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// const SUM: Cell<u64> = Cell::new("sum");
    ///
    /// assert_eq!(SUM.update(state, |sum| sum.unwrap_or(0) + 5), 5);
    /// assert_eq!(SUM.update(state, |sum| sum.unwrap_or(0) + 5), 10);
    /// ```
    pub fn update(&self, state: &mut State<'_>, change: impl FnOnce(Option<T>) -> T) -> T {
        let value = change(self.get(state));
        self.set(state, &value);
        value
    }

    /// Removes the value.
    ///
    /// ```
    /// # use quorate_core::typed::{Cell, State};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// const SUM: Cell<u64> = Cell::new("sum");
    ///
    /// SUM.set(state, &7);
    /// SUM.clear(state);
    /// assert_eq!(SUM.get(state), None);
    /// ```
    pub fn clear(&self, state: &mut State<'_>) {
        state.pairs.delete(&key_prefix(self.name, CELL));
    }
}

/// Rows of the state, in the order of their keys.
pub struct Table<K, V> {
    name: &'static str,
    row: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Table<K, V> {
    /// The table of this name. Two constants of one name are one table.
    ///
    /// # Panics
    /// The name is empty, or has a control character.
    pub const fn new(name: &'static str) -> Self {
        Self { name: checked(name), row: PhantomData }
    }

    fn row_key(&self, key: &(impl EncodeKey + ?Sized)) -> Vec<u8> {
        let mut raw_key = key_prefix(self.name, ROW);
        key.encode(&mut raw_key);
        raw_key
    }
}

impl<K: Key, V: Serialize + DeserializeOwned> Table<K, V> {
    /// The value at `key`.
    ///
    /// ```
    /// # use quorate_core::typed::{State, Table};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// const STOCK: Table<String, u32> = Table::new("stock");
    ///
    /// STOCK.insert(state, "pears", &3);
    /// assert_eq!(STOCK.get(state, "pears"), Some(3));
    /// assert_eq!(STOCK.get(state, "plums"), None);
    /// ```
    pub fn get<Q: EncodeKey + ?Sized>(&self, state: &State<'_>, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        state.read(self.name, &self.row_key(key))
    }

    /// Sets `key` to `value`.
    ///
    /// ```
    /// # use quorate_core::typed::{State, Table};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// const STOCK: Table<String, u32> = Table::new("stock");
    ///
    /// STOCK.insert(state, "pears", &3);
    /// STOCK.insert(state, "pears", &4);
    /// assert_eq!(STOCK.get(state, "pears"), Some(4));
    /// ```
    pub fn insert<Q: EncodeKey + ?Sized>(&self, state: &mut State<'_>, key: &Q, value: &V)
    where
        K: Borrow<Q>,
    {
        state.write(self.name, self.row_key(key), value);
    }

    /// Removes `key`, if it is there, and returns its value.
    ///
    /// ```
    /// # use quorate_core::typed::{State, Table};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// const STOCK: Table<String, u32> = Table::new("stock");
    ///
    /// STOCK.insert(state, "pears", &3);
    /// assert_eq!(STOCK.remove(state, "pears"), Some(3));
    /// assert_eq!(STOCK.remove(state, "pears"), None);
    /// ```
    pub fn remove<Q: EncodeKey + ?Sized>(&self, state: &mut State<'_>, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let raw_key = self.row_key(key);
        let value = state.read(self.name, &raw_key)?;
        state.pairs.delete(&raw_key);
        Some(value)
    }

    /// The row with the least key.
    ///
    /// ```
    /// # use quorate_core::typed::{State, Table};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// const STOCK: Table<String, u32> = Table::new("stock");
    ///
    /// STOCK.insert(state, "pears", &3);
    /// STOCK.insert(state, "apples", &5);
    /// assert_eq!(STOCK.first(state), Some(("apples".to_owned(), 5)));
    /// ```
    pub fn first(&self, state: &State<'_>) -> Option<(K, V)> {
        self.iter(state).next()
    }

    /// The row with the greatest key.
    ///
    /// ```
    /// # use quorate_core::typed::{State, Table};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// const STOCK: Table<String, u32> = Table::new("stock");
    ///
    /// STOCK.insert(state, "pears", &3);
    /// STOCK.insert(state, "apples", &5);
    /// assert_eq!(STOCK.last(state), Some(("pears".to_owned(), 3)));
    /// ```
    pub fn last(&self, state: &State<'_>) -> Option<(K, V)> {
        let from = key_prefix(self.name, ROW);
        let to = key_prefix(self.name, CELL);
        let mut last = None;
        state.pairs.range_back(Bound::Included(&from), Bound::Excluded(&to), &mut |key, value| {
            last = Some((key.clone(), value.clone()));
            false
        });
        let (key, value) = last?;
        record_failure(&state.failure, self.name, row(self.name, &key, &value))
    }

    /// All rows in the order of their keys. They are read as the iterator advances.
    ///
    /// ```
    /// # use quorate_core::typed::{State, Table};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// const STOCK: Table<String, u32> = Table::new("stock");
    ///
    /// STOCK.insert(state, "pears", &3);
    /// STOCK.insert(state, "apples", &5);
    /// let names: Vec<_> = STOCK.iter(state).map(|(name, _)| name).collect();
    /// assert_eq!(names, ["apples", "pears"]);
    /// ```
    pub fn iter<'s>(&self, state: &'s State<'_>) -> Iter<'s, K, V> {
        self.range(state, ..)
    }

    /// The rows whose keys are in a range, in their order. They are read as the iterator advances.
    ///
    /// ```
    /// # use quorate_core::typed::{State, Table};
    /// # let mut pairs = std::collections::BTreeMap::new();
    /// # let state = &mut State::new(&mut pairs);
    /// /// By year and month.
    /// const SALES: Table<(u32, u8), u64> = Table::new("sales");
    ///
    /// SALES.insert(state, &(2024, 12), &10);
    /// SALES.insert(state, &(2025, 1), &20);
    /// SALES.insert(state, &(2025, 2), &30);
    /// let of_2025 = SALES.range(state, (2025, 1)..=(2025, 12));
    /// assert_eq!(of_2025.map(|(_, sold)| sold).sum::<u64>(), 50);
    /// ```
    pub fn range<'s>(&self, state: &'s State<'_>, keys: impl RangeBounds<K>) -> Iter<'s, K, V> {
        let bound = |bound: Bound<&K>| bound.map(|key| self.row_key(key));
        let from = match bound(keys.start_bound()) {
            Bound::Unbounded => Bound::Included(key_prefix(self.name, ROW)),
            from => from,
        };
        let to = match bound(keys.end_bound()) {
            Bound::Unbounded => Bound::Excluded(key_prefix(self.name, CELL)),
            to => to,
        };
        let State { pairs, failure } = state;
        Iter { name: self.name, pairs: &**pairs, failure, from, to, read: VecDeque::new(), rows: 1, row: PhantomData }
    }
}

/// The rows of a [`Table`].
pub struct Iter<'s, K, V> {
    name: &'static str,
    pairs: &'s dyn StateRef,
    failure: &'s OnceCell<String>,
    from: Bound<Vec<u8>>,
    to: Bound<Vec<u8>>,
    /// Rows that were read ahead.
    read: VecDeque<(Bytes, Bytes)>,
    /// How many rows the next read takes; 0 after the last.
    rows: usize,
    row: PhantomData<fn() -> (K, V)>,
}

impl<K, V> Iter<'_, K, V> {
    fn read_batch(&mut self) {
        let read = &mut self.read;
        let rows = self.rows;
        let [from, to] = [&self.from, &self.to].map(|bound| bound.as_ref().map(Vec::as_slice));
        self.pairs.range(from, to, &mut |key, value| {
            read.push_back((key.clone(), value.clone()));
            read.len() < rows
        });
        self.rows = if self.read.len() < rows { 0 } else { TABLES.batch_rows_max.limit(rows * 4) };
        if let Some((last, _)) = self.read.back() {
            self.from = Bound::Excluded(last.to_vec());
        }
    }
}

/// Decodes a row of the table `name`.
fn row<K: Key, V: DeserializeOwned>(name: &str, key: &[u8], value: &[u8]) -> Result<(K, V), String> {
    let mut rest = &key[name.len() + 1..];
    let key = K::decode(&mut rest).filter(|_| rest.is_empty()).ok_or_else(|| "a key of another type".to_owned())?;
    Ok((key, decode(value)?))
}

impl<K: Key, V: DeserializeOwned> Iterator for Iter<'_, K, V> {
    type Item = (K, V);

    fn next(&mut self) -> Option<(K, V)> {
        if self.read.is_empty() && self.rows > 0 {
            self.read_batch();
        }
        let (key, value) = self.read.pop_front()?;
        let row = record_failure(self.failure, self.name, row(self.name, &key, &value));
        if row.is_none() {
            self.rows = 0;
            self.read = VecDeque::new();
        }
        row
    }
}

impl<T> fmt::Debug for Cell<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cell({:?})", self.name)
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Table({:?})", self.name)
    }
}

impl<K, V> fmt::Debug for Iter<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Iter({:?})", self.name)
    }
}

/// # Panics
/// The name is empty, or has a control character.
const fn checked(name: &'static str) -> &'static str {
    let bytes = name.as_bytes();
    let mut at = 0;
    assert!(!bytes.is_empty(), "a table or cell needs a name");
    while at < bytes.len() {
        assert!(bytes[at] >= b' ', "no control character may be in the name of a table or cell");
        at += 1;
    }
    name
}

fn key_prefix(name: &str, kind: u8) -> Vec<u8> {
    let mut raw_key = Vec::with_capacity(name.len() + 32);
    raw_key.extend_from_slice(name.as_bytes());
    raw_key.push(kind);
    raw_key
}

/// Returns the decoded value, or records the error for [`State::check`].
fn record_failure<T>(failure: &OnceCell<String>, name: &str, decoded: Result<T, String>) -> Option<T> {
    let what = |why| format!("{name:?} holds data that this binary cannot decode: {why}");
    decoded.map_err(|why| _ = failure.set(what(why))).ok()
}

impl State<'_> {
    fn write<T: Serialize>(&mut self, name: &str, raw_key: Vec<u8>, value: &T) {
        match encode(value) {
            Ok(value) => self.pairs.put(raw_key.into(), value),
            Err(why) => _ = self.failure.set(format!("a value for {name:?} cannot be encoded: {why}")),
        }
    }

    fn read<T: DeserializeOwned>(&self, name: &str, raw_key: &[u8]) -> Option<T> {
        let bytes = self.pairs.get(raw_key)?;
        record_failure(&self.failure, name, decode(&bytes))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    const ROWS: Table<u16, String> = Table::new("rows");

    #[test]
    fn names_keep_tables_and_cells_apart() {
        let mut pairs = BTreeMap::new();
        let mut state = State::new(&mut pairs);
        let cell = Cell::<u8>::new("row");
        let row = Table::<(), u8>::new("row");
        let rows = Table::<(), u8>::new("rows");
        cell.set(&mut state, &1);
        row.insert(&mut state, &(), &2);
        rows.insert(&mut state, &(), &3);
        assert_eq!((cell.get(&state), row.get(&state, &()), rows.get(&state, &())), (Some(1), Some(2), Some(3)));
        assert_eq!(row.iter(&state).collect::<Vec<_>>(), [((), 2)]);
        cell.clear(&mut state);
        assert_eq!((cell.get(&state), row.remove(&mut state, &()), row.first(&state)), (None, Some(2), None));
        state.check().expect("all was there");
    }

    #[test]
    fn a_row_of_another_type_is_reported_and_ends_a_range() {
        let mut pairs = BTreeMap::new();
        let mut state = State::new(&mut pairs);
        for key in 0..5 {
            ROWS.insert(&mut state, &key, &"text".to_owned());
        }
        Table::<u16, u8>::new("rows").insert(&mut state, &2, &9);
        assert_eq!(ROWS.iter(&state).count(), 2);
        let why = state.check().expect_err("a number is not a string");
        assert!(why.contains("rows") && why.contains("integer"), "{why}");

        let state = State::new(&mut pairs);
        assert_eq!(Table::<u64, String>::new("rows").first(&state), None);
        assert!(state.check().expect_err("another key").contains("a key of another type"));
    }

    proptest! {
        #[test]
        fn a_table_is_an_ordered_map(rows in btree_map(any::<u16>(), "[a-z]{0,3}", 0..300), from: u16, to: u16) {
            let mut pairs = BTreeMap::new();
            let mut state = State::new(&mut pairs);
            Table::<u16, u8>::new("row").insert(&mut state, &7, &7);
            Table::<u16, u8>::new("rowz").insert(&mut state, &7, &7);
            for (key, value) in &rows {
                ROWS.insert(&mut state, key, value);
            }
            let expect = |keys: (Bound<u16>, Bound<u16>)| {
                // `BTreeMap::range` panics on an inverted range.
                rows.iter().filter(|(key, _)| keys.contains(key)).map(|(k, v)| (*k, v.clone())).collect::<Vec<_>>()
            };
            let all = [
                (Bound::Unbounded, Bound::Unbounded),
                (Bound::Included(from), Bound::Excluded(to)),
                (Bound::Excluded(from), Bound::Included(to)),
                (Bound::Excluded(from), Bound::Unbounded),
            ];
            for keys in all.into_iter().filter(|keys| matches!(keys.1, Bound::Unbounded) || from < to) {
                prop_assert_eq!(ROWS.range(&state, keys).collect::<Vec<_>>(), expect(keys));
            }
            prop_assert_eq!(ROWS.first(&state), expect(all[0]).into_iter().next());
            prop_assert_eq!(ROWS.last(&state), expect(all[0]).pop());
            prop_assert_eq!(state.check(), Ok(()));
        }
    }
}
