package modelrig

import "runtime"

// HeapGrowth returns the bytes that work adds to the live heap of the process. The caller must keep what work has
// built reachable until HeapGrowth returns, and must not run in parallel with other tests.
func HeapGrowth(work func()) int64 {
	live := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // empties sync.Pools
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := live()
	work()
	return live() - before
}
