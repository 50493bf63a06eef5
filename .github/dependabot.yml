version: 2
updates:
  - package-ecosystem: cargo
    directories: [/, /tests/clients/rust]
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    commit-message:
      prefix: deps
    groups:
      cargo:
        update-types: [minor, patch]
  - package-ecosystem: github-actions
    directories: [/, /.github/actions/*]
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    commit-message:
      prefix: deps
    groups:
      github-actions:
        update-types: [minor, patch]
  - package-ecosystem: gomod
    directories: [/tests]
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    commit-message:
      prefix: deps
    groups:
      gomod:
        update-types: [minor, patch]
  - package-ecosystem: npm
    directories: [/tests/console]
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    commit-message:
      prefix: deps
    groups:
      npm:
        update-types: [minor, patch]
