package grouplog

import "testing"

func TestSkippedLogGrowsWithTheState(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		shared, size int64 // in MiB, like the rest
		limit        int64 // of the log up to the new snapshot
		production   int64 // log since its request
	}{
		{32, 32, 96, 0},
		{32, 32, 86, 10},
		{200, 200, 512, 0},
		{256, 256, 512, 0},
		{300, 300, 600, 0},
		{1024, 1024, 2048, 0},
		{1024, 1024, 2048, 500},
		{1, 1024, 2048, 0}, // it is being filled
		{20 << 10, 20 << 10, 3072, 0},
	} {
		for log, want := range map[int64]bool{c.limit - 1: true, c.limit: false} {
			s := newTestState()
			s.Options = Options{}.WithDefaults()
			s.Request, s.bytes = &SnapshotRequest{bytes: uint64(log << 20)}, uint64((log+c.production)<<20)
			if got := s.MayBeOptional(c.size<<20, SharedSnapshot{Size: c.shared << 20}); got != want {
				t.Errorf("%+v: optional is %t after %d MiB of log", c, got, log)
			}
		}
	}
}
