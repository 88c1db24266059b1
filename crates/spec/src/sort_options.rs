//! Splits the options of `SORT` and `SORT_RO`.
//!
//! The value of an option can be the name of another option, as in `STORE get`. So the search for keys and the command
//! itself must agree on where each option begins, and both use this one parser.

use resp::Args;

/// An option of `SORT`. Each number is the index of an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SortOption {
    /// `ASC`.
    Ascending,
    /// `DESC`.
    Descending,
    /// `ALPHA`.
    Alpha,
    /// `LIMIT`, with its offset. The count follows the offset.
    Limit(usize),
    /// `STORE`, with its destination.
    Store(usize),
    /// `BY`, with its pattern.
    By(usize),
    /// `GET`, with its pattern.
    Get(usize),
    /// An unknown word, or an option that lacks its values.
    Invalid,
}

/// The options of a request, in their order.
pub fn sort_options(args: &Args) -> impl Iterator<Item = SortOption> {
    let mut at = 2;
    std::iter::from_fn(move || {
        let word = args.get(at)?;
        let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());

        let (option, words) = match args.len() - at - 1 {
            _ if is("ASC") => (SortOption::Ascending, 1),
            _ if is("DESC") => (SortOption::Descending, 1),
            _ if is("ALPHA") => (SortOption::Alpha, 1),
            2.. if is("LIMIT") => (SortOption::Limit(at + 1), 3),
            1.. if is("STORE") => (SortOption::Store(at + 1), 2),
            1.. if is("BY") => (SortOption::By(at + 1), 2),
            1.. if is("GET") => (SortOption::Get(at + 1), 2),
            _ => (SortOption::Invalid, 1),
        };
        at += words;
        Some(option)
    })
}
