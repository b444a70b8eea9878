package publicapi

import (
	"os"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

func TestMain(m *testing.M) { os.Exit(nodetest.Run(m)) }
