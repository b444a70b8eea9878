package copycat_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
)

// startExampleNode starts a one-node cluster on free ports and a temporary directory.
func startExampleNode() (cc copycat.CopyCat, stop func()) {
	dir, err := os.MkdirTemp("", "copycat-example-")
	if err != nil {
		log.Fatal(err)
	}
	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	cc, err = copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Profile: copycat.Local, Logger: logger})
	if err != nil {
		log.Fatal(err)
	}
	return cc, func() {
		cc.Shutdown()
		_ = os.RemoveAll(dir)
	}
}

// check stands for a program's error handling.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A replicated counter. Every program in the cluster that subscribes to "visits" shares it.
func Example() {
	dir, err := os.MkdirTemp("", "copycat-example-")
	check(err)
	defer func() { _ = os.RemoveAll(dir) }()
	ctx, config := context.Background(), copycat.DefaultConfig()
	config.CopyCatDataDir, config.CopyCatPort, config.GossipPort = dir, 0, 0 // free ports, for this example only

	cc, err := copycat.NewCopyCat(config) // without peers, a one-node cluster
	check(err)
	defer cc.Shutdown()

	visits, err := copycat.TypedMachine[int, int, int]{
		Apply: func(total *int, delta int, _ copycat.Commit) int { *total += delta; return *total },
	}.Subscribe(ctx, cc, copycat.NamedID("visits"))
	check(err)
	total, err := visits.Propose(ctx, 1) // returns once a majority has the change on disk
	check(err)
	fmt.Println(total)
	// Output: 1
}

// The first node starts a cluster. The second joins it through the first one's gossip address.
func ExampleNewCopyCat() {
	dir, err := os.MkdirTemp("", "copycat-example-")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()

	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})) // the default discards
	berlin, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir + "/berlin", DataCenter: "berlin", Logger: logger})
	if err != nil {
		log.Fatal(err)
	}
	defer berlin.Shutdown()

	paris, err := copycat.NewCopyCat(&copycat.Config{
		CopyCatDataDir: dir + "/paris",
		DataCenter:     "paris",
		PeersToContact: []string{berlin.Status().GossipAddress},
		Logger:         logger,
	})
	if err != nil {
		log.Fatal(err)
	}
	defer paris.Shutdown()

	fmt.Println("same cluster:", berlin.Status().ClusterID == paris.Status().ClusterID)
	// Output: same cluster: true
}

// The channel API: the program sends changes and applies them when they come back committed.
func ExampleCopyCat_channels() {
	cc, stop := startExampleNode()
	defer stop()
	id, err := cc.NewDataStructureID()
	if err != nil {
		log.Fatal(err)
	}

	var text []byte
	provider := func() ([]byte, error) { return bytes.Clone(text), nil }
	proposeCh, commitCh, errorCh, loadSnapshot, err := cc.SubscribeToDataStructure(id, provider)
	if err != nil {
		log.Fatal(err)
	}

	proposeCh <- []byte("copy")
	proposeCh <- []byte("cat")
	close(proposeCh) // unsubscribes once both changes are delivered

	for change := range commitCh {
		if change != nil {
			text = append(text, change...)
		} else if text, err = loadSnapshot(); err != nil {
			log.Fatal(err)
		}
	}
	for err := range errorCh {
		log.Print(err)
	}
	fmt.Println(string(text))
	// Output: copycat
}

// counter is a state machine that counts its changes.
type counter struct{ n atomic.Int64 }

func (c *counter) Apply(_ uint64, changes [][]byte) (results []any) {
	for range changes {
		results = append(results, c.n.Add(1))
	}
	return results
}

func (c *counter) Capture() (func(io.Writer) error, error) {
	n := c.n.Load()
	return func(w io.Writer) error {
		_, err := fmt.Fprintln(w, n)
		return err
	}, nil
}

func (c *counter) Restore(from io.Reader) error {
	data, err := io.ReadAll(from)
	var n int64
	if err == nil && len(data) > 0 {
		n, err = strconv.ParseInt(strings.TrimSpace(string(data)), 10, 64)
	}
	if err == nil {
		c.n.Store(n)
	}
	return err
}

// The state machine API: Propose returns what Apply returned for the change.
func ExampleSubscription_Propose() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	id, err := cc.NewDataStructureID()
	if err != nil {
		log.Fatal(err)
	}
	sub, err := cc.Subscribe(id, &counter{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = sub.Unsubscribe(ctx) }()

	for range 2 {
		count, err := sub.Propose(ctx, []byte("increment"))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(count)
	}
	// Output:
	// 1
	// 2
}

// After ReadBarrier, a subscriber's copy holds everything that was committed before the call.
func ExampleSubscription_ReadBarrier() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	id, err := cc.NewDataStructureID()
	if err != nil {
		log.Fatal(err)
	}
	writer, err := cc.Subscribe(id, &counter{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = writer.Unsubscribe(ctx) }()
	if _, err := writer.Propose(ctx, []byte("increment")); err != nil {
		log.Fatal(err)
	}

	var state counter
	reader, err := cc.Subscribe(id, &state)
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = reader.Unsubscribe(ctx) }()
	if err := reader.ReadBarrier(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println(state.n.Load())
	// Output: 1
}

// Creating a structure before anybody subscribes gives it options other than the defaults.
func ExampleCopyCat_createDataStructure() {
	cc, stop := startExampleNode()
	defer stop()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	id, err := copycat.ParseID("01CFR5R4JJE9KNRAJFFEAQ2SAJ")
	if err != nil {
		log.Fatal(err)
	}

	if err := cc.CreateDataStructure(ctx, id, copycat.WithVoters(1)); err != nil {
		log.Fatal(err)
	}
	structures, err := cc.DataStructures(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, s := range structures {
		fmt.Println(s.ID)
	}
	// Output: 01CFR5R4JJE9KNRAJFFEAQ2SAJ
}

// In a rolling restart, WaitHealthy says when the node can be stopped.
func ExampleCopyCat_waitHealthy() {
	cc, stop := startExampleNode()
	defer stop()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	if err := cc.WaitHealthy(ctx); err != nil {
		log.Fatal(err) // an *UnhealthyError says what is missing
	}
	cc.Shutdown()
	fmt.Println("stopped")
	// Output: stopped
}

// Serve metrics from a ServeMux of your own. Badger imports expvar, which publishes the command
// line on http.DefaultServeMux.
func ExampleCopyCat_writeMetrics() {
	cc, stop := startExampleNode()
	defer stop()

	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4")
		if err := cc.WriteMetrics(w); err != nil {
			log.Print(err)
		}
	})

	response := httptest.NewRecorder()
	mux.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for line := range strings.Lines(response.Body.String()) {
		if strings.HasPrefix(line, "copycat_nodes_alive ") {
			fmt.Print(line)
		}
	}
	// Output: copycat_nodes_alive 1
}
