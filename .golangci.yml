# The short list: what finds mistakes, and what keeps the code alike. The
# project's own laws are tests in internal/test/lint.
version: "2"

run:
  timeout: 60m # beside the tests, it gets little of the processor

linters:
  default: none
  enable:
    - containedctx
    - depguard
    - errcheck
    - errorlint
    - gochecknoinits
    - gocritic
    - govet
    - ineffassign
    - modernize
    - nilnil
    - nolintlint
    - revive
    - staticcheck
    - unused
  settings:
    depguard:
      # The arrows: cmd → admin, consumer, store/*, broker/* → relay → outbox.
      # internal/test/lint proves the same from the build graph; this points at the line.
      rules:
        relay:
          files: ["**/relay/*.go", "**/relay/driver/*.go", "**/relay/internal/**/*.go", "!$test"]
          deny:
            - {pkg: github.com/postrider/postrider/store, desc: the engine knows stores by their interface}
            - {pkg: github.com/postrider/postrider/broker, desc: the engine knows brokers by their interface}
            - {pkg: github.com/postrider/postrider/admin, desc: admin is built on the engine}
            - {pkg: github.com/postrider/postrider/consumer, desc: consumers stand apart from the engine}
        store:
          files: ["**/store/**/*.go", "!$test"]
          deny:
            - {pkg: github.com/postrider/postrider/broker, desc: a store knows no broker}
            - {pkg: github.com/postrider/postrider/admin, desc: admin is built on the engine}
        broker:
          files: ["**/broker/**/*.go", "!$test"]
          deny:
            - {pkg: github.com/postrider/postrider/store, desc: a broker knows no store}
            - {pkg: github.com/postrider/postrider/admin, desc: admin is built on the engine}
        nobody:
          files: ["$all"]
          deny:
            - {pkg: github.com/pkg/errors, desc: use errors and fmt}
            - {pkg: log$, desc: use log/slog}
            - {pkg: io/ioutil, desc: use io and os}
    errcheck:
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    govet:
      enable: [nilness, unusedwrite]
    modernize:
      disable: [embedlit] # naming an embedded field is often clearer
    nolintlint:
      require-explanation: true
      require-specific: true
    staticcheck:
      # Without the checks of comments (revive has them) and without matters of
      # taste: naming an embedded field is often clearer, so is a negation.
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF1001, -QF1008]
    revive:
      rules:
        - {name: exported}
        - {name: package-comments}
        - {name: context-as-argument}
        - {name: error-naming}
        - {name: receiver-naming}
  exclusions:
    rules:
      # A test's last Close says nothing that the test does not see elsewhere.
      - path: _test\.go|/clitest/
        linters: [errcheck]
        source: "(defer|t\\.Cleanup\\(func\\(\\)) .*\\.(Close|Rollback)\\("
      # Tests join few strings.
      - path: _test\.go
        linters: [modernize]
        text: stringsbuilder
      # Cobra and flag variables of the command live where they are declared.
      - path: ^cmd/
        linters: [gochecknoinits]

formatters:
  enable: [gofumpt, gci]
  settings:
    gci:
      sections: [standard, default, prefix(github.com/postrider/postrider)]
    gofumpt:
      module-path: github.com/postrider/postrider

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
