//go:build unix

package procrig

import "syscall"

const stopSignal, continueSignal = syscall.SIGSTOP, syscall.SIGCONT
