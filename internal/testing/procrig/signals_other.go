//go:build !unix

package procrig

import "syscall"

// These signals do not exist here, and sending them fails. New skips every test before that.
const stopSignal, continueSignal = syscall.Signal(-1), syscall.Signal(-1)
