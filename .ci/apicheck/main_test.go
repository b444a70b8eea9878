package main

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// released is a small module with a root, a generic structure, an engine and an internal package.
var released = map[string]string{
	"go.mod":       "module example.com/cat\ngo 1.27",
	"CHANGELOG.md": "",
	"cat.go": `package cat
		import "example.com/cat/raftgroup/api"
		type Commit = api.Commit
		func Open() {}`,
	"raftgroup/api/api.go": `package api
		type Commit struct{ First uint64 }
		func (Commit) Serial() {}
		func (*Commit) Reset() {}
		type Hosted struct{}`,
	"kv/kv.go": `package kv
		type Map[K, V any] struct{}
		func (*Map[K, V]) Get() {}`,
	"wal/wal.go":      "package wal; func Open() {}",
	"internal/x/x.go": "package x; func Open() {}",
	"demo/main.go":    "package main; func main() {}",
}

// write returns a directory with the released module, in which edits replace files. An empty edit deletes one.
func write(t *testing.T, edits map[string]string) string {
	t.Helper()
	dir, files := t.TempDir(), maps.Clone(released)
	maps.Copy(files, edits)
	for name, text := range files {
		if text == "" && name != "CHANGELOG.md" {
			continue
		}
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestEngineAndAdditionsAreFree(t *testing.T) {
	t.Parallel()
	err := check(write(t, nil), write(t, map[string]string{
		"cat.go":               strings.Replace(released["cat.go"], "raftgroup/api", "internal/api", 1) + "\nfunc Close() {}",
		"internal/api/api.go":  strings.Replace(released["raftgroup/api/api.go"], "Hosted", "Held", 1),
		"raftgroup/api/api.go": "",
		"wal/wal.go":           "package wal",
		"internal/x/x.go":      "",
		"demo/main.go":         "",
	}))
	if err != nil {
		t.Error(err)
	}
}

func TestBreakNeedsItsUpgradeStep(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, file, old, new string }{
		{"cat.Open", "cat.go", "Open()", "Open(int)"},
		{"cat.Commit.First", "raftgroup/api/api.go", "uint64", "int"},
		{"cat.Commit.Serial", "raftgroup/api/api.go", "Serial", "serial"},
		{"cat.Commit.Reset", "raftgroup/api/api.go", "Reset()", "Reset(int)"},
		{"kv.Map.Get", "kv/kv.go", "Get", "Load"},
		{"example.com/cat/kv", "kv/kv.go", released["kv/kv.go"], ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			before, span := write(t, nil), "`"+c.name+"`"
			with := func(changelog string) error {
				return check(before, write(t, map[string]string{c.file: strings.Replace(released[c.file], c.old, c.new, 1), "CHANGELOG.md": changelog}))
			}
			elsewhere := span + "\n" + upgradeHeading + "\n- `" + c.name + "All` is gone.\n### Fixed\n- " + span
			if err := with(elsewhere); err == nil || !strings.Contains(err.Error(), span) {
				t.Errorf("without an upgrade step: got %v, want an error that asks for %s", err, span)
			}
			if err := with(upgradeHeading + "\n- " + span + " has changed.\n### Fixed\n"); err != nil {
				t.Errorf("with an upgrade step: %v", err)
			}
		})
	}
}
