//go:build system

package scenario

import (
	"os"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/driver"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/internal/testing/leaks"
)

// TestMain also serves as a node's process, because scenarios start their own executable.
func TestMain(m *testing.M) {
	if os.Getenv(remote.Variable) != "" {
		os.Exit(driver.Command().Main())
	}
	os.Exit(leaks.Run(m))
}
