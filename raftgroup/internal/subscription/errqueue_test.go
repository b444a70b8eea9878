package subscription

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestErrorsComeInOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newErrorQueue()
		read := 0
		for i := range 3 {
			q.warn(fmt.Errorf("warning %d", i))
			q.proposal(fmt.Errorf("proposal %d", i), func() { read++ })
		}
		go q.run()
		var got []string
		for range 6 {
			got = append(got, (<-q.channel()).Error())
		}
		synctest.Wait()
		want := []string{"proposal 0", "proposal 1", "proposal 2", "warning 0", "warning 1", "warning 2"}
		if !slices.Equal(got, want) || read != 3 {
			t.Fatalf("%v, %d read", got, read)
		}
		q.warn(errors.New("later")) // wakes it
		if err := <-q.channel(); err.Error() != "later" {
			t.Fatal(err)
		}
		q.seal()
		if n := q.finish(nil); n != 0 {
			t.Fatalf("%d not seen", n)
		}
		if _, open := <-q.channel(); open {
			t.Fatal("the channel is open")
		}
	})
}

// TestErrorsBeforeTheirReader: what went wrong before errors are served is told, without
// anything else that goes wrong.
func TestErrorsBeforeTheirReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, early := range []bool{true, false} {
			q := newErrorQueue()
			if early {
				q.warn(errors.New("early"))
			}
			q.serve()
			synctest.Wait()
			if n := len(q.channel()); early != (n == 1) {
				t.Errorf("early %t: %d errors", early, n)
			}
			q.seal()
			if n := q.finish(nil); n != 0 {
				t.Errorf("early %t: %d not seen", early, n)
			}
		}
	})
}

// Nobody reads: of warnings the oldest go and are counted, of errors about
// proposals none goes, and each holds its place until it is handed over.
func TestUnreadErrors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newErrorQueue()
		go q.run()
		const n = errorBuffer + 200
		handed := 0
		for i := range n {
			q.proposal(fmt.Errorf("proposal %d", i), func() { handed++ })
		}
		synctest.Wait()
		if handed != errorBuffer {
			t.Fatalf("%d handed over", handed)
		}
		for i := range maxWarnings + 10 {
			q.warn(fmt.Errorf("warning %d", i))
		}
		if len(q.warnings) != maxWarnings || q.dropped.Load() != 10 {
			t.Fatalf("%d warnings, %d dropped", len(q.warnings), q.dropped.Load())
		}
		for i := range n {
			if err := <-q.channel(); err.Error() != fmt.Sprint("proposal ", i) {
				t.Fatalf("%d: %v", i, err)
			}
		}
		for i := range maxWarnings {
			if err := <-q.channel(); err.Error() != fmt.Sprint("warning ", i+10) {
				t.Fatalf("%d: %v", i, err)
			}
		}
		q.seal()
		if got := q.finish(nil); got != 10 || handed != n {
			t.Fatalf("%d not seen, %d handed over", got, handed)
		}
	})
}

// A subscription that ends waits a moment for its last errors to be read, and
// then until the host shuts down.
func TestFinishGivesUpOnShutdown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q, stop := newErrorQueue(), make(chan struct{})
		for range errorBuffer + 5 {
			q.proposal(errors.New("unread"), nil)
		}
		q.warn(errors.New("unread"))
		go q.run()
		began := time.Now()
		q.await()
		if waited := time.Since(began); waited != errorGrace {
			t.Fatalf("it waited %s", waited)
		}
		q.seal()
		var lost uint64
		finished := make(chan struct{})
		go func() { lost = q.finish(stop); close(finished) }()
		synctest.Wait()
		select {
		case <-finished:
			t.Fatal("finished without a reader or a shutdown")
		default:
		}
		close(stop)
		<-finished
		if lost != 6 {
			t.Fatalf("%d lost", lost)
		}
		n, kept := 0, 0
		for err := range q.channel() { // what did not fit is in there too, as one error
			n, kept = n+1, kept+strings.Count(err.Error(), "unread")
		}
		if n != errorBuffer || kept != errorBuffer+6 {
			t.Fatalf("%d in the channel, which hold %d", n, kept)
		}
		q.warn(errors.New("after the end")) // harmless
		q.proposal(errors.New("after the end"), nil)
	})
}

func TestAwaitReturnsAtOnceIfAllIsRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := newErrorQueue()
		q.warn(errors.New("fits into the channel"))
		go q.run()
		began := time.Now()
		q.await()
		if waited := time.Since(began); waited != 0 {
			t.Fatalf("it waited %s", waited)
		}
		q.seal()
		if n := q.finish(nil); n != 0 {
			t.Fatalf("%d lost", n)
		}
	})
}

// TestWhyItEndedIsKept: a consumer that is slow for long, and a program that looks at
// the error channel only in the end. Whatever warnings it has missed, it learns
// why the subscription ended, and that not all was delivered.
func TestWhyItEndedIsKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := unattached(api.SubscriptionConfig{})
		go s.errs.run()
		warn := func() {
			for range errorBuffer + maxWarnings + 10 {
				s.Report(api.ErrSlowConsumer)
			}
			synctest.Wait()
		}
		warn()
		s.Dismiss(api.ErrDeleted, 7)
		s.owed.Store(7)
		warn()
		d := &deliverer{delivery: &s.delivery}
		if st := d.end(); st != stepEnd {
			t.Fatal(st)
		}
		warn()
		s.errs.seal()
		finished := make(chan struct{})
		go func() { s.errs.finish(nil); close(finished) }()
		var got []error
		for err := range s.errs.channel() {
			if !errors.Is(err, api.ErrSlowConsumer) {
				got = append(got, err)
			}
		}
		<-finished
		if len(got) != 2 || !errors.Is(got[0], api.ErrDeleted) || !errors.Is(got[1], api.ErrUndelivered) {
			t.Errorf("beside warnings: %v", got)
		}
	})
}

// TestReleasedQueueEndsUnread: warnings hold nobody up whose errors are not read, and an
// error about a proposal still does.
func TestReleasedQueueEndsUnread(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, about := range []bool{false, true} {
			q := newErrorQueue()
			go q.run()
			for range errorBuffer + maxWarnings {
				q.warn(errors.New("warning"))
				synctest.Wait()
			}
			if about {
				q.proposal(errors.New("lost"), func() {})
			}
			q.end(errors.New("why it ended"))
			q.release()
			q.seal()
			done := make(chan struct{})
			go func() { q.finish(nil); close(done) }()
			synctest.Wait()
			if isClosed(done) == about {
				t.Fatalf("ended without a reader: %t, with an error about a proposal: %t", isClosed(done), about)
			}
			for range q.channel() { // ends
			}
			<-done
		}
	})
}
