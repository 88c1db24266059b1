//! The texts of the sessions' scripts, which a relay keeps once.

use crate::wire::scripts::{Script, Sha};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;

/// The texts of the scripts of a relay's sessions. The connections of one application have the same scripts, so each text is kept once.
#[derive(Debug, Default)]
pub(crate) struct ScriptTexts {
    /// Each text, and the number of sessions that have it.
    texts: BTreeMap<Sha, (Arc<[u8]>, usize)>,
}

impl ScriptTexts {
    /// A session has got this script. Replaces the script's text with the shared one.
    pub fn share(&mut self, script: &mut Script) {
        let own = script.text.take().expect("a relay has the texts of its scripts");
        let (text, sessions) = self.texts.entry(script.sha).or_insert((own, 0));
        *sessions += 1;
        script.text = Some(text.clone());
    }

    /// A session no longer has these scripts, or has left the relay.
    pub fn release(&mut self, scripts: &[Script]) {
        for script in scripts {
            let (_, sessions) = self.texts.get_mut(&script.sha).expect("the script was shared");
            *sessions -= 1;
            if *sessions == 0 {
                self.texts.remove(&script.sha);
            }
        }
    }

    /// The sum over all texts of the sessions that have it.
    pub fn uses(&self) -> usize {
        self.texts.values().map(|(_, sessions)| sessions).sum()
    }
}
