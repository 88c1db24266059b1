//! A password comes from its option or from its file, never from both.

use super::Config;

impl Config {
    /// Each password that is given in both ways, as the names of the two options and the reason.
    pub fn password_conflicts(&self) -> Vec<([&'static str; 2], String)> {
        let pairs = [
            (["masterauth", "masterauth-file"], [&self.primaryauth, &self.primaryauth_file]),
            (
                ["sentinel-hint-pass", "sentinel-hint-pass-file"],
                [&self.sentinel_hint_pass, &self.sentinel_hint_pass_file],
            ),
        ];
        let mut conflicts = Vec::new();
        for (names @ [password, file], values) in pairs {
            if values.iter().all(|value| !value.get().is_empty()) {
                conflicts.push((names, format!("{password} and {file} cannot both be set: make one of them empty")));
            }
        }
        conflicts
    }
}
