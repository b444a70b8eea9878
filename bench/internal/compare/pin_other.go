//go:build !linux

package compare

import (
	"errors"
	"os/exec"
)

const canPin = false

func runPinned(*exec.Cmd) error { return errors.ErrUnsupported }
