package group_test

import (
	"os"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }
