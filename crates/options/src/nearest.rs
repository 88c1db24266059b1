//! "Did you mean": finds the word in a list that a typo most likely stands for.

/// The word with the smallest edit distance from `given`, if that distance is at most a quarter of the length plus one. An edit
/// inserts, deletes or changes a letter, or swaps two neighbours.
pub fn nearest<'a>(given: &str, words: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // A very long word is not a typo.
    if given.len() > 64 {
        return None;
    }
    let given: Vec<char> = given.to_lowercase().chars().collect();
    let most = 1 + given.len() / 4;
    let words = words.into_iter().map(|word| (word, word.chars().collect::<Vec<_>>()));
    // The difference in length is a lower bound on the distance.
    let near = words.filter(|(_, letters)| letters.len().abs_diff(given.len()) <= most);
    let found = near.filter_map(|(word, letters)| Some((changes(&given, &letters, most)?, word))).min()?;
    (found.0 < given.len()).then_some(found.1)
}

/// The edit distance, with swaps of neighbours, or `None` if it exceeds `most`.
fn changes(a: &[char], b: &[char], most: usize) -> Option<usize> {
    let mut rows = vec![(0..=b.len()).collect::<Vec<_>>()];
    for i in 1..=a.len() {
        let mut row = Vec::with_capacity(b.len() + 1);
        row.push(i);
        for j in 1..=b.len() {
            let above = &rows[i - 1];
            let mut best = (above[j] + 1).min(row[j - 1] + 1).min(above[j - 1] + usize::from(a[i - 1] != b[j - 1]));
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                best = best.min(rows[i - 2][j - 2] + 1);
            }
            row.push(best);
        }
        // A swap looks back two rows, so once both exceed the limit the distance does too.
        let is_near = |row: &[usize]| row.iter().any(|changes| *changes <= most);
        if !is_near(&row) && !is_near(&rows[i - 1]) {
            return None;
        }
        rows.push(row);
    }
    Some(rows[a.len()][b.len()]).filter(|changes| *changes <= most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_words_are_found_and_others_are_not() {
        let words = ["server", "sentinel", "cli", "benchmark", "check-rdb", "up"];
        for (given, expected) in [
            ("sever", Some("server")),
            ("Sentinal", Some("sentinel")),
            ("benhcmark", Some("benchmark")),
            ("check-rbd", Some("check-rdb")),
            ("clii", Some("cli")),
            ("pu", Some("up")),
            ("x", None),
            ("", None),
            ("frobnicate", None),
        ] {
            assert_eq!(nearest(given, words), expected, "{given}");
        }
        assert_eq!(nearest(&"s".repeat(1000), words), None);
    }
}
