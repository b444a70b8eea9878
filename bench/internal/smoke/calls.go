package smoke

import (
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/cli"
)

// Calls briefly measures each kind of -call that all systems have, and the further ones.
func Calls(t *testing.T, command *cli.Command, further ...string) {
	for _, kind := range append([]string{"put", "get", "lock", "keyed-lock"}, further...) {
		r := Run(t.Context(), t, command, "-call", kind, "-proposers", "all", "-outstanding", "32", "-rate", "500", "-seconds", Window, "-warmup", "0")
		if r.Ops == 0 || r.Errors.Any() {
			t.Errorf("%s: %d operations, errors %+v", kind, r.Ops, r.Errors)
		}
	}
}
