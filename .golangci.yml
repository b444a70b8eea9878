# Run through .ci/lint, which reports only on code written after the first release.
# Of the standard set, govet, staticcheck and unused are omitted: .ci/lint runs go vet and staticcheck themselves.
version: "2"
linters:
  default: none
  enable: [errcheck, ineffassign]
  exclusions:
    rules:
      # errcheck's checks of received and iterated errors are newer than these files.
      - linters: [errcheck]
        source: 'range |<-'
        path: ^(archive/timeline|internal/(node/rpc|sys/oneport/sort|testing/(integration/lagging_reader|whole/(expiry|map)))|structures/expiry)_test\.go$
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
