//! The value of `appendfilename`.

use super::Form;
use super::values::{FileName, OptionValue};

/// The prefix of the append-only files' names. It is stricter than a [`FileName`], because it must survive a round trip through the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileStem(pub String);

impl OptionValue for FileStem {
    const FORM: Form = Form::Other("a name without `/` and `\\`");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        // A file's name holds 255 bytes, and the shortest ending, `.1.base.rdb`, takes 11.
        const BYTES_MAX: usize = 244;
        // A line of the manifest holds 1024 bytes, and its other words take up to 160.
        const QUOTED_BYTES_MAX: usize = 864;
        let (mut name, mut quoted) = (FileName::<false>(String::new()), Vec::new());
        name.parse(words)?;
        base::text::quote(name.0.as_bytes(), &mut quoted);
        if name.0.contains('\\') {
            return Err("it can't have a backslash, which the manifest takes for a path".into());
        }
        if name.0.len() > BYTES_MAX || quoted.len() > QUOTED_BYTES_MAX {
            return Err("it is too long for the names of the files and for the manifest".into());
        }
        self.0 = name.0;
        Ok(())
    }

    fn show(&self) -> String {
        self.0.clone()
    }
}
