package main

import (
	"context"
	"errors"
	"flag"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/copycattest"
)

func TestServiceThroughAPromotionAndAnUndo(t *testing.T) {
	location, id := t.TempDir(), copycat.NamedID("tutorial")
	sites := map[string]string{"dc1": "oslo", "dc2": "oslo", "dc3": "rome", "dc4": "rome"}
	copycattest.Simulate(t, 4, func(t *testing.T, c *copycattest.Simulation) {
		ctx, cc, operator := t.Context(), c.Node(3), c.Node(2)
		must(t, copycat.SetPrimaryDataCenter(ctx, operator, "oslo"))
		flags := flag.NewFlagSet("test", flag.ContinueOnError)
		startArchive := archive.RegisterFlags(flags, nil)
		must(t, flags.Parse([]string{"-archive", location}))
		must(t, startArchive(operator))

		s, err := newService(ctx, cc, true)
		must(t, err)
		request := func(method, body string) string {
			t.Helper()
			w := httptest.NewRecorder()
			s.routes(cc).ServeHTTP(w, httptest.NewRequest(method, "/keys/cat", strings.NewReader(body)))
			if w.Code != http.StatusOK {
				t.Fatalf("%s: %d %s", method, w.Code, w.Body)
			}
			return w.Body.String()
		}
		var last uint64
		put := func(value string) {
			t.Helper()
			version, err := strconv.ParseUint(request(http.MethodPut, value), 10, 64)
			if must(t, err); version <= last {
				t.Errorf("%q has version %d, after %d", value, version, last)
			}
			last = version
			time.Sleep(10 * time.Second) // for the standby and the archive
		}
		expect := func(want string) {
			t.Helper()
			time.Sleep(time.Second)
			if got := request(http.MethodGet, ""); got != want {
				t.Fatalf("the cat is %q, want %q", got, want)
			}
		}

		put("asleep")
		c.Crash(0)
		c.Crash(1)
		time.Sleep(10 * time.Second)
		_, err = copycat.Promote(ctx, operator, copycat.PromoteOptions{})
		must(t, err)
		expect("asleep")

		time.Sleep(10 * time.Second)
		put("fed")
		good := time.Now()
		time.Sleep(time.Second)
		put("lost")
		backup, err := archive.Open(ctx, archive.Dir(location), archive.Point{Time: good, Structures: []copycat.ID{*id}})
		must(t, err)
		_, err = copycat.ReplaceStructure(ctx, operator, backup, id, copycat.RestoreOptions{})
		must(t, errors.Join(err, backup.Close()))
		expect("fed")
		put("awake")
		expect("awake")
	}, func(cfg *copycat.Config) { cfg.DataCenter = sites[cfg.DataCenter] })
}

func TestServiceWaitsForTheNodeThatCreatesTheStore(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx := t.Context()
		if _, err := newService(ctx, c.Node(1), false); !errors.Is(err, copycat.ErrUnknownStructure) {
			t.Fatalf("without -create, a cluster without the store gives %v", err)
		}
		var starts sync.WaitGroup
		for i, delay := range []time.Duration{5 * time.Second, 0, 5 * time.Second} {
			starts.Go(func() {
				time.Sleep(delay)
				if _, err := newService(ctx, c.Node(i), i == 0); err != nil {
					t.Errorf("node %d: %v", i, err)
				}
			})
		}
		starts.Wait()
	})
}

func TestServiceDoesNotStartWithoutItsState(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		snapshot := strings.NewReader(`{"Items":"of another version"}`)
		must(t, copycat.CreateFromSnapshot(t.Context(), c.Node(0), copycat.NamedID("tutorial"), snapshot, snapshot.Size()))
		if _, err := newService(t.Context(), c.Node(0), false); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("a snapshot that does not load gives %v", err)
		}
	})
}

func TestServeArchivesUntilItStops(t *testing.T) {
	location := t.TempDir()
	args := []string{"-dir", t.TempDir(), "-host", "127.0.0.1", "-port", "0", "-gossip-port", "0", "-http", "127.0.0.1:0", "-archive", location, "-create"}
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx, args) }()
	for tick := time.Tick(20 * time.Millisecond); ; {
		r, err := archive.Open(ctx, archive.Dir(location), archive.Point{Structures: []copycat.ID{*copycat.NamedID("tutorial")}})
		if err == nil {
			must(t, r.Close())
			break
		}
		select {
		case <-tick:
		case served := <-ended:
			t.Fatalf("serve has returned %v, and the archive %v", served, err)
		}
	}
	stop()
	if err := <-ended; err != nil && !errors.Is(err, context.Canceled) { // the store may still have been opening
		t.Error(err)
	}
}

func TestServeRefusesAStrayArgument(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // no node starts, even if the arguments pass
	err := serve(ctx, []string{"-create", "true", "-dir", t.TempDir(), "-cluster-key-file", "k"})
	if err == nil || err.Error() != `unexpected argument "true"` {
		t.Errorf("serve has returned %v", err)
	}
}

func TestRedirectSaysHowToEscapeTheKey(t *testing.T) {
	w := httptest.NewRecorder()
	new(service).routes(nil).ServeHTTP(w, httptest.NewRequest(http.MethodPut, "/keys/a//b", nil))
	if w.Code != http.StatusTemporaryRedirect || !strings.Contains(w.Body.String(), "%2F") {
		t.Errorf("got %d %q", w.Code, w.Body)
	}
}
