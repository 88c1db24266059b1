//! The options on which the promises of a server with `group` rest, and what another value costs.
//!
//! The verdict and the metrics both read this table. A test in `options` sorts each implied option into it, or out.

/// How bad an override is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// An ordinary failure can lose any amount of data.
    Data,
    /// A weaker promise, which an operator may want.
    Trade,
}

/// Values of one option that weaken a promise.
#[derive(Debug)]
pub struct Override {
    /// The option's name.
    pub option: &'static str,
    /// A value that keeps the promise.
    pub sound_value: &'static str,
    /// How bad the override is.
    pub cost: Cost,
    /// What can happen, as a sentence.
    pub effect: &'static str,
    applies: fn(&str) -> bool,
}

const OVERRIDES: &[Override] = &[
    Override {
        option: "appendonly",
        sound_value: "yes",
        cost: Cost::Data,
        effect: "If the servers that have a write crash together, all writes since their last snapshot are lost.",
        applies: |value| value == "no",
    },
    Override {
        option: "quorum-voters",
        sound_value: "3",
        cost: Cost::Data,
        effect: "No write waits for a majority, so the loss of the primary loses acknowledged writes.",
        applies: |value| value == "0",
    },
    Override {
        option: "quorum-bootstrap",
        sound_value: "no",
        cost: Cost::Data,
        effect: "Servers that have lost their disks can found a second, empty group.",
        applies: |value| value == "yes",
    },
    Override {
        option: "appendfsync",
        sound_value: "always",
        cost: Cost::Trade,
        effect: "A power cut on several machines can stop the group, and lose its last two seconds of writes.",
        applies: |value| value == "everysec",
    },
    Override {
        option: "appendfsync",
        sound_value: "always",
        cost: Cost::Trade,
        effect: "A power cut on several machines can stop the group, and lose all that the kernels have not flushed.",
        applies: |value| value == "no",
    },
    Override {
        option: "no-appendfsync-on-rewrite",
        sound_value: "no",
        cost: Cost::Trade,
        effect: "A power cut on several machines can stop the group, and lose the writes of a running rewrite.",
        applies: |value| value == "yes",
    },
    Override {
        option: "aof-require-lock",
        sound_value: "yes",
        cost: Cost::Trade,
        effect: "A crash of several servers can stop the group until it is recovered.",
        applies: |value| value == "no",
    },
    Override {
        option: "quorum-failover-after",
        sound_value: "700",
        cost: Cost::Trade,
        effect: "A failed primary may not be replaced automatically.",
        applies: |value| value == "0",
    },
    Override {
        option: "shutdown-on-sigterm",
        sound_value: "failover",
        cost: Cost::Trade,
        effect: "Stopping the primary interrupts writes until the next election.",
        applies: |value| !value.split(' ').any(|word| word == "failover"),
    },
    Override {
        option: "stop-writes-on-bgsave-error",
        sound_value: "no",
        cost: Cost::Trade,
        effect: "A failed snapshot can stop writes.",
        applies: |value| value == "yes",
    },
    Override {
        option: "replicate-acl",
        sound_value: "yes",
        cost: Cost::Trade,
        effect: "A failover or a restart can undo changes of users.",
        applies: |value| value == "no",
    },
    Override {
        option: "replicate-config",
        sound_value: "yes",
        cost: Cost::Trade,
        effect: "A failover or a restart can undo changes of options.",
        applies: |value| value == "no",
    },
    Override {
        option: "primary-port-receipts",
        sound_value: "yes",
        cost: Cost::Trade,
        effect: "A crash closes connections with unanswered writes, and a client that resends can double them.",
        applies: |value| value == "no",
    },
    Override {
        option: "quorum-commit-messages",
        sound_value: "yes",
        cost: Cost::Trade,
        effect: "A crash closes subscribers and publishers, and can lose messages.",
        applies: |value| value == "no",
    },
    Override {
        option: "script-time-limit",
        sound_value: "30000",
        cost: Cost::Trade,
        effect: "An endless script can stop the group until an operator ends it.",
        applies: |value| value == "0",
    },
];

/// Whether some value of this option weakens a promise.
pub fn rests_on(option: &str) -> bool {
    OVERRIDES.iter().any(|row| row.option == option)
}

/// What a value costs, if anything. It is written as `CONFIG GET` shows it.
pub fn override_by(option: &str, value: &str) -> Option<&'static Override> {
    OVERRIDES.iter().find(|row| row.option == option && (row.applies)(value))
}
