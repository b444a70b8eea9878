package pki

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestChainWithTheRootFirstIsExplained(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), time.Now()
	if _, err := Issue(dir, []Node{{Name: "a", Hosts: []string{"a"}}, {Name: "b", Hosts: []string{"b"}}}, now, now.Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	read := func(name string) []byte {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	chain := slices.Concat(read("ca.crt"), read("a/tls.crt"))
	for key, want := range map[string]string{"a/tls.key": "certificate 2 of 2", "b/tls.key": "does not match"} {
		if _, err := KeyPair(chain, read(key)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("with %s: %v", key, err)
		}
	}
}
