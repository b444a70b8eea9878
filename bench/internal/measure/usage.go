package measure

import (
	"runtime"
	"time"
)

// Usage is a reading of the counters. All of them but Memory and Anonymous only grow.
type Usage struct {
	At     time.Time
	User   time.Duration // processor time of this process, all threads
	System time.Duration
	// Kernel is the processor time of the kernel's own threads, of Since only. They end writes and syncs that
	// a process does not wait for in a system call, and Linux bills that to no process. 0 where they are hidden,
	// as in a container.
	Kernel      time.Duration
	DiskWritten uint64        // bytes that this process had written to a device
	CallWritten uint64        // bytes given to write calls: files, sockets and pipes
	Memory      uint64        // bytes resident now; Since has the later reading
	Anonymous   uint64        // the part of Memory that no file backs: heap and stacks, but not the executable
	Sent        uint64        // bytes sent over TCP, of Since only: connections that ended in between are missing
	MachineBusy time.Duration // processor time of everything on the machine, all cores
	MachineLost time.Duration // time that the machine's own host gave to others
	Allocations uint64        // objects
	Allocated   uint64        // bytes
	Collections uint32        // of garbage

	sent   map[uint64]uint64 // bytes, by socket
	kernel map[uint64]uint64 // nanoseconds, by thread
}

// Read reads all counters. It stops the world for some microseconds.
func Read() Usage {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	u := Usage{At: time.Now(), Allocations: m.Mallocs, Allocated: m.TotalAlloc, Collections: m.NumGC}
	readSystem(&u)
	return u
}

// Since is what was used between two readings; At is zero.
func (u Usage) Since(from Usage) Usage {
	return Usage{
		Sent: growth(from.sent, u.sent), Kernel: time.Duration(growth(from.kernel, u.kernel)), Memory: u.Memory, Anonymous: u.Anonymous,
		User: u.User - from.User, System: u.System - from.System,
		DiskWritten: u.DiskWritten - from.DiskWritten, CallWritten: u.CallWritten - from.CallWritten,
		MachineBusy: u.MachineBusy - from.MachineBusy, MachineLost: u.MachineLost - from.MachineLost,
		Allocations: u.Allocations - from.Allocations, Allocated: u.Allocated - from.Allocated,
		Collections: u.Collections - from.Collections,
	}
}

// growth adds up what counters have gained that are still there.
func growth(before, after map[uint64]uint64) (sum uint64) {
	for key, n := range after {
		sum += n - min(n, before[key])
	}
	return sum
}

// CPU is this process's processor time in user and system mode together.
func (u Usage) CPU() time.Duration { return u.User + u.System }

// usualSteal is how many cores a virtual machine may lose to its host without a neighbor's doing. On an otherwise
// idle machine, a load of syncs and wake-ups came with a tenth of a core.
const usualSteal = 0.15

// StolenCores is what the machine's host took during a period, beyond the usual.
func (u Usage) StolenCores(period time.Duration) float64 {
	return max(0, u.MachineLost.Seconds()/period.Seconds()-usualSteal)
}

// OtherCores is what other programs and the machine's host used during a period. The kernel's threads count as
// this process's, and so does the CPU time of its children.
func (u Usage) OtherCores(period, children time.Duration) float64 {
	others := u.MachineBusy - u.Kernel - u.CPU() - children
	return max(0, others).Seconds()/period.Seconds() + u.StolenCores(period)
}
