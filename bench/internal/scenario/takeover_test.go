//go:build system

package scenario

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

// The runs of both systems are in bench/peers/hashiraft, because they need hashicorp/raft.

func TestTakeoverCommandLine(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]int{"-h": 0, "-runs 0": 2, "-fault flood": 2, "-seconds 0": 2, "-system copycat": 2, "-dir /nonexistent": 1} {
		var said bytes.Buffer
		if code := RunTakeover(t.Context(), strings.Fields(args), io.Discard, &said); code != want || said.Len() == 0 {
			t.Errorf("%s: exit code %d, says %s", args, code, &said)
		}
	}
}

func TestTakeoverCountsOnlyTheNextCommandAfterTheFault(t *testing.T) {
	t.Parallel()
	const lastCount = 7
	fault := time.Now()
	later := fault.Add(time.Second)
	for name, c := range map[string]struct {
		first firstCommand
		valid bool
	}{
		"the next command":   {firstCommand{count: 8, at: later}, true},
		"a lost command":     {firstCommand{count: 7, at: later}, false},
		"a repeated command": {firstCommand{count: 9, at: later}, false},
		"before the fault":   {firstCommand{count: 8, at: fault.Add(-time.Second)}, false},
		"a failed command":   {firstCommand{count: 8, at: later, err: errors.New("leadership lost")}, false},
	} {
		if err := c.first.check(fault, lastCount); (err == nil) != c.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}
