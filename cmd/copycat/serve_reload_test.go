package main

import (
	"strings"
	"testing"
)

// An operator who deletes the key or insecure from the configuration file must learn of it before the node stops.
func TestRestartCheckDemandsAKey(t *testing.T) {
	t.Parallel()
	for flags, refused := range map[string]bool{
		"-host 192.0.2.1":           true,
		"-bind 0.0.0.0":             true,
		"-host 192.0.2.1 -insecure": false,
		"-host 192.0.2.1 -cluster-key " + strings.Repeat("5a", 32): false,
		"-host 127.0.0.2": false,
		"-host localhost": false,
	} {
		err := checkServe(append(strings.Fields(flags), "-dir", t.TempDir()))
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "copycat keygen") {
			t.Errorf("%s: %v", flags, err)
		}
	}
}
