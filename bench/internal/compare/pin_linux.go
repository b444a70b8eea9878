package compare

import (
	"fmt"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

const canPin = true

// runPinned runs a command on one CPU. A child inherits the affinity of the thread that starts it, so all its
// threads are pinned, and Go's runtime in it counts one CPU.
func runPinned(cmd *exec.Cmd) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that no other goroutine gets the pinned thread
		if err := pinThread(); err != nil {
			done <- fmt.Errorf("pin to one core: %w", err)
			return
		}
		done <- cmd.Run()
	}()
	return <-done
}

// pinThread restricts the calling thread to the last CPU that it may use.
func pinThread() error {
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		return err
	}
	for cpu := 0; cpus.Count() > 1; cpu++ {
		cpus.Clear(cpu)
	}
	return unix.SchedSetaffinity(0, &cpus)
}
