//! Aligned text tables.

/// Renders the header, unless it is empty, and one line per row. Cells may contain colour sequences.
pub(crate) fn table<R: AsRef<[String]>>(head: &[&str], rows: &[R]) -> String {
    let head: Vec<_> = head.iter().map(|&name| name.to_owned()).collect();
    let head = Some(head.as_slice()).filter(|head| !head.is_empty());
    let rows: Vec<&[String]> = head.into_iter().chain(rows.iter().map(AsRef::as_ref)).collect();
    let columns = rows.iter().map(|row| row.len()).max().unwrap_or(0);
    let widest = |column| rows.iter().filter_map(|row| row.get(column)).map(|cell: &String| width(cell)).max();
    let widths: Vec<_> = (0..columns).filter_map(widest).collect();
    let line = |row: &&[String]| {
        let cells = row.iter().zip(&widths).map(|(cell, wide)| cell.clone() + &" ".repeat(wide - width(cell)));
        format!("{}\n", cells.collect::<Vec<_>>().join("  ").trim_end())
    };
    rows.iter().map(line).collect()
}

/// The number of characters in a cell, excluding colour sequences.
fn width(cell: &str) -> usize {
    let mut parts = cell.split('\x1b');
    let first = parts.next().unwrap_or_default();
    let others = parts.map(|part| part.split_once('m').map_or(part, |(_, text)| text));
    std::iter::once(first).chain(others).map(|text| text.chars().count()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colour_codes_have_no_width() {
        let rows = [["\x1b[31mé\x1b[0m", "1"].map(str::to_owned), ["long", ""].map(str::to_owned)];
        assert_eq!(table(&["A", "B"], &rows), "A     B\n\x1b[31mé\x1b[0m     1\nlong\n");
    }
}
