package gossip

import (
	"os"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/leaks"
)

func TestMain(m *testing.M) {
	useTestNames()
	os.Exit(leaks.Run(m))
}
