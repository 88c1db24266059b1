//! A list of the names of users, as the value of an option.

use super::facts::Form;
use super::values::{OptionValue, Words};

/// Names of users.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names(pub Vec<String>);

impl OptionValue for Names {
    const FORM: Form = Form::Other("`NAME ...`");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let mut parsed = Words(Vec::new());
        parsed.parse(words)?;
        self.0 = parsed.0;
        Ok(())
    }

    fn show(&self) -> String {
        self.0.join(" ")
    }

    fn lines(&self, name: &str) -> Vec<String> {
        Words(self.0.clone()).lines(name)
    }

    fn takes_many(&self) -> bool {
        true
    }
}
