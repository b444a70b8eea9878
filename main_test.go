package copycat

import (
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// holdDirEnv makes this binary a second process that holds a data directory:
// it starts a node on it, says so, and ends with its standard input.
const holdDirEnv = "COPYCAT_TEST_HOLD_DIR"

func TestMain(m *testing.M) {
	if dir := os.Getenv(holdDirEnv); dir != "" {
		os.Exit(holdDir(dir))
	}
	os.Exit(nodetest.Run(m))
}

func holdDir(dir string) int {
	cc, err := NewCopyCat(&Config{CopyCatDataDir: dir, Profile: Local})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer cc.Shutdown()
	fmt.Println("ready")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
