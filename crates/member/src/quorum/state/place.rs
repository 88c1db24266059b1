//! The zone and the site that a server is in (rules 39 and 42).

use crate::clocks::FreshTime;
use crate::quorum::timers::Timer;

/// Where a server's options place it, and whether a primary has called that place a standby site.
#[derive(Debug)]
pub struct Place {
    zone: String,
    site: String,
    /// When a primary last said that this server is a standby. The server's own record may be too old to say so.
    told_standby_ms: Option<FreshTime>,
}

impl Default for Place {
    fn default() -> Self {
        Self { zone: String::new(), site: base::site::DEFAULT.into(), told_standby_ms: None }
    }
}

impl Place {
    /// `availability-zone`, or the empty text.
    pub fn zone(&self) -> &str {
        &self.zone
    }

    pub fn set_zone(&mut self, zone: String) {
        self.zone = zone;
    }

    /// The option `site`.
    pub fn site(&self) -> &str {
        &self.site
    }

    pub fn set_site(&mut self, site: String) {
        self.site = site;
    }

    /// Whether a primary has said that this server is a standby.
    pub fn is_told_standby(&self) -> bool {
        self.told_standby_ms.is_some()
    }

    pub fn note_told_standby(&mut self, now_ms: FreshTime) {
        self.told_standby_ms = Some(now_ms);
    }

    /// Forgets a primary's word that has not been repeated for [`Timer::Told`].
    pub fn expire_told_standby(&mut self, now_ms: FreshTime) {
        self.told_standby_ms.take_if(|at_ms| now_ms - *at_ms >= Timer::Told.ms());
    }

    pub fn forget_told_standby(&mut self) {
        self.told_standby_ms = None;
    }
}
