//! Why a session gets no link: the errors for its client, and the reasons for the log.

pub const NO_PRIMARY: &str = "MASTERDOWN No primary was found within primary-port-timeout. The request did not run";
pub const REFUSED_PROXY: &str = "MASTERDOWN The group refuses the proxy. The request did not run";
pub const FULL: &str = "ERR max number of clients reached";
pub const LOOP: &str = "ERR This is a primary-port. A replica has to follow the ordinary port of its primary";
pub const PROTECTED: &str =
    "DENIED The primary has no password, so in protected mode only local clients are relayed to it";
pub const CERTIFIED: &str = "DENIED The primary is not Rekindle, and cannot be told the user that a certificate names";
