//! The name of a `site`: a place that is too far from the others for a commit to wait for it.

/// The site of a server that names none.
pub const DEFAULT: &str = "main";
/// What a name must look like, for errors.
pub const FORM: &str = "1 to 64 letters, digits, `.`, `_` or `-`";

/// Whether a text can be a site's name. Such a name breaks no record, request or field.
pub fn is_name(text: &str) -> bool {
    (1..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}
