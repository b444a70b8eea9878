//go:build !unix

package remote

import (
	"errors"
	"fmt"
	"os"
)

func pause(*os.Process) error { return fmt.Errorf("SIGSTOP: %w", errors.ErrUnsupported) }
