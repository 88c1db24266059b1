version: 2
updates:
  - package-ecosystem: cargo
    # Each has a Cargo.lock of its own.
    directories: ["/", "/bench", "/fuzz"]
    schedule:
      interval: weekly
    # A release that is broken or malicious is mostly withdrawn within days. Security updates do not wait.
    cooldown:
      default-days: 7
    # Each pull request costs a run of all tests.
    groups:
      compatible:
        update-types: [minor, patch]
    commit-message:
      prefix: deps
  - package-ecosystem: github-actions
    directories: ["/", "/.github/actions/*"]
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    groups:
      actions:
        patterns: ["*"]
    commit-message:
      prefix: ci
