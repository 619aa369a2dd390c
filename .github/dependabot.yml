# One pull request a month for each of these has all small updates. Larger ones come one by one. A release waits for a week,
# so that others can find what is wrong with it; a fix of an advisory does not wait.
version: 2
updates:
  - package-ecosystem: cargo
    directory: /
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    allow: [{ dependency-type: all }]
    # Later versions add Unicode tables that we do not need, as crates/redis/Cargo.toml explains.
    ignore: [{ dependency-name: idna_adapter }]
    groups:
      crates: { update-types: [minor, patch] }

  - package-ecosystem: github-actions
    directory: /
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      actions: { patterns: ["*"] }

  - package-ecosystem: npm
    directories:
      - /
      - /docs
      - /examples/flash-sale
      - /examples/game
      - /examples/inventory
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      packages: { update-types: [minor, patch] }
    ignore:
      # These types are those of the oldest Node.js that is supported. `typescript` stays at 6, whose
      # compiler API our tools need. The package is compiled with `typescript-latest`.
      - { dependency-name: "@types/node", update-types: ["version-update:semver-major"] }
      - { dependency-name: typescript, update-types: ["version-update:semver-major"] }

  # The major versions are what these folders are for.
  - package-ecosystem: npm
    directories:
      - /testbed/packages
      - /testbed/packages/nest-10
      - /testbed/packages/nest-11
      - /testbed/packages/nest-12
      - /testbed/packages/tools
      - /testbed/packages/vendure
    schedule: { interval: monthly }
    cooldown: { default-days: 7 }
    groups:
      peers: { update-types: [minor, patch] }
    ignore:
      - { dependency-name: "*", update-types: ["version-update:semver-major"] }
