package main

import (
	"io"
	"os"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// childVariable has the test binary be the program itself: a node in a process
// of its own, for TestThreeProcesses.
const childVariable = "DISTMAP_CHILD"

// busyChild is the value of childVariable for a process that only uses CPU time.
const busyChild = "busy"

func TestMain(m *testing.M) {
	if os.Getenv(childVariable) != "" {
		go func() { // a test that dies takes its children along
			_, _ = io.Copy(io.Discard, os.Stdin)
			os.Exit(3)
		}()
		for os.Getenv(childVariable) == busyChild { //nolint:revive // it keeps a core busy
		}
		main()
		return
	}
	os.Exit(nodetest.Run(m))
}
