//! Lists of the names of users or of options, as the values of options.

use super::facts::{Form, Mark};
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

/// Options that a group can share, each by its main name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OptionNames(pub Vec<&'static str>);

impl OptionValue for OptionNames {
    const FORM: Form = Form::Other("`OPTION ...`");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let (mut given, mut names) = (Words(Vec::new()), Vec::new());
        given.parse(words)?;
        for word in &given.0 {
            let option = super::find(word.as_bytes()).filter(|option| option.is(Mark::Shared));
            names.push(option.ok_or_else(|| format!("{word:?} is not an option that a group can share"))?.name);
        }
        self.0 = names;
        Ok(())
    }

    fn show(&self) -> String {
        self.0.join(" ")
    }

    fn lines(&self, name: &str) -> Vec<String> {
        Words(self.0.iter().map(|&option| option.into()).collect()).lines(name)
    }

    fn takes_many(&self) -> bool {
        true
    }
}
