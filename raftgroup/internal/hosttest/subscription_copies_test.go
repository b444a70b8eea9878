package hosttest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Callers reuse one buffer each, and some give up before the commit. The subscription reuses its copies too.
// No change may arrive, or come back in an error, with the bytes of another.
func TestProposeCopyReusesOnlySettledCopies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _, ls := ledgers(t, api.Options{})
		c.Net.SetLoss(0.1)
		const callers, each, repeats = 4, 30, 400
		change := func(caller, i int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%d-%02d;", caller, i), repeats) }
		var working sync.WaitGroup
		var committed [callers][]string
		var failed [callers][each]*api.ProposalError
		for caller := range callers {
			working.Go(func() {
				var buffer []byte
				for i := range each {
					buffer = append(buffer[:0], change(caller, i)...)
					ctx, cancel := context.WithTimeout(t.Context(), []time.Duration{time.Minute, time.Microsecond}[i%2])
					_, err := ls[caller%len(ls)].sub.ProposeCopy(ctx, 0, buffer)
					cancel()
					if err == nil {
						committed[caller] = append(committed[caller], string(buffer))
					}
					failed[caller][i], _ = errors.AsType[*api.ProposalError](err)
					clear(buffer)
				}
			})
		}
		working.Wait()
		if err := ls[0].sub.ReadBarrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		applied, failures := ls[0].all(), 0
		for caller := range callers {
			for i, e := range failed[caller] {
				if e == nil {
					continue
				}
				if failures++; !bytes.Equal(e.Proposal, change(caller, i)) {
					t.Errorf("the error of change %d of caller %d holds other bytes", i, caller)
				}
			}
			for _, line := range committed[caller] {
				if !slices.Contains(applied, line) {
					t.Errorf("change %s has succeeded, and is not applied", line[:5])
				}
			}
		}
		slices.Sort(applied)
		if n := len(applied); len(slices.Compact(applied)) != n || n < callers*each/2 || failures == 0 {
			t.Errorf("%d changes are applied, which must all differ, and %d calls have failed", n, failures)
		}
	})
}
