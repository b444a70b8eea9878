package nodetest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat/internal/node/creds/userkey"
	"github.com/copycat-replication/copycat/internal/testing/leaks"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

// Run is the body of a TestMain. It raises the default of -parallel, since tests of real nodes
// mostly wait for elections and timeouts. It clears the shell's COPYCAT_ settings, and checks for
// leaked goroutines afterwards.
func Run(m *testing.M) int {
	// m.Run parses the command line later, so -parallel still overrides the default.
	err := errors.Join(flag.Set("test.parallel", "8"), testenv.ClearSettings())
	if err == nil { // without the file, a node that starts beside copycattest's would share no key with a child process
		_, err = userkey.Get()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return leaks.Run(m)
}

// InParallel calls f with 0 to n-1 from several goroutines.
func InParallel(workers, n int, f func(int)) {
	var all sync.WaitGroup
	next := make(chan int)
	for range workers {
		all.Go(func() {
			for i := range next {
				f(i)
			}
		})
	}
	for i := range n {
		next <- i
	}
	close(next)
	all.Wait()
}

// HeapInUse returns the bytes on the heap after a garbage collection.
func HeapInUse() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}
