package copycat_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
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

// A replicated text. One subscriber keeps a copy, and another only writes.
func ExampleSubscribeToDataStructureWith() {
	cc, stop := startExampleNode()
	defer stop()
	ctx, id := context.Background(), copycat.NamedID("text")

	var mu sync.Mutex // for readers; the provider needs no lock
	var text string
	ch, err := copycat.SubscribeToDataStructureWith(ctx, cc, id, func() ([]byte, error) { return []byte(text), nil })
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for change := range ch.Commits() {
			mu.Lock()
			if change != nil {
				text += string(change)
			} else {
				snapshot, err := ch.Snapshot()
				check(err)
				text = string(snapshot)
			}
			mu.Unlock()
			ch.Applied()
		}
	}()
	show := func() {
		mu.Lock()
		defer mu.Unlock()
		fmt.Println(text)
	}

	if err := ch.Propose(ctx, []byte("hello")); err != nil {
		log.Fatal(err)
	}
	show() // the copy has its own write

	writer, err := copycat.SubscribeToDataStructureWith(ctx, cc, id, nil) // no copy, so no loop
	if err != nil {
		log.Fatal(err)
	}
	if err := writer.Propose(ctx, []byte(", world")); err != nil {
		log.Fatal(err)
	}
	if err := ch.ReadBarrier(ctx); err != nil {
		log.Fatal(err)
	}
	show() // the copy has everybody's writes
	// Output:
	// hello
	// hello, world
}

// A replicated counter.
func ExampleTypedMachine() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()

	counter, err := copycat.TypedMachine[int, int, int]{
		Apply: func(total *int, delta int, _ copycat.Commit) int {
			*total += delta
			return *total
		},
	}.Subscribe(ctx, cc, copycat.NamedID("visits"))
	if err != nil {
		log.Fatal(err)
	}
	total, err := counter.Propose(ctx, 3) // returns what Apply returned
	check(err)
	fmt.Println("after adding:", total)

	err = counter.View(ctx, copycat.Linearizable, func(total int) { fmt.Println("read:", total) })
	check(err)
	// Output:
	// after adding: 3
	// read: 3
}

// A request fails instead of waiting while its node is cut off, so that the client can try another node.
func ExampleRequireQuorum() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	counter, err := copycat.TypedMachine[int, int, int]{
		Apply: func(total *int, delta int, _ copycat.Commit) int { *total += delta; return *total },
	}.Subscribe(ctx, cc, copycat.NamedID("visits"))
	if err != nil {
		log.Fatal(err)
	}

	switch total, err := counter.Propose(copycat.RequireQuorum(ctx), 1); {
	case errors.Is(err, copycat.ErrOutcomeUnknown):
		fmt.Println("it may have counted: read before you retry")
	case errors.Is(err, copycat.ErrNoQuorum):
		fmt.Println("nothing changed: try another node")
	case err != nil:
		log.Fatal(err)
	default:
		fmt.Println("total:", total)
	}
	// Output: total: 1
}

// A client carries a position from the node that took its write to the node that serves its read.
func ExampleAtLeast() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	motto := copycat.TypedMachine[string, string, string]{
		Apply: func(text *string, next string, _ copycat.Commit) string { *text = next; return next },
	}
	writer, writerErr := motto.Subscribe(ctx, cc, copycat.NamedID("motto"))
	reader, readerErr := motto.Subscribe(ctx, cc, copycat.NamedID("motto"))
	if err := errors.Join(writerErr, readerErr); err != nil {
		log.Fatal(err)
	}

	_, err := writer.Propose(ctx, "nine lives")
	check(err)
	token, err := writer.Position().MarshalText() // send it to the client, for example in a cookie
	check(err)

	var written copycat.Position // on the node that serves the client's next request
	check(written.UnmarshalText(token))
	check(reader.View(ctx, copycat.AtLeast(written), func(text string) { fmt.Println(text) }))
	// Output: nine lives
}

// A state machine tells local listeners when its stock runs low.
func ExampleFeed() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()

	low := copycat.NewFeed[int](1024)
	stock, err := copycat.TypedMachine[int, int, int]{
		Apply: func(left *int, delta int, c copycat.Commit) int {
			if *left += delta; *left < 5 {
				low.Publish(c, *left)
			}
			return *left
		},
	}.Subscribe(ctx, cc, copycat.NamedID("stock"), copycat.WithFeed(low))
	check(err)
	listener, err := low.Listen(ctx)
	check(err)
	check(errors.Join(stock.Send(ctx, 10), stock.Send(ctx, -7), stock.Unsubscribe(ctx)))

	for {
		event, err := listener.Next(ctx)
		if _, gap := errors.AsType[*copycat.GapError](err); gap {
			fmt.Println("events were missed: read the state again")
			continue
		}
		if err != nil {
			break // the subscription or ctx has ended
		}
		fmt.Println("left:", event.Value)
	}
	// Output: left: 3
}

// Structures share no transaction. So an event is stored together with its change, and moves to the event log later.
func Example_outbox() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	orders, err := kv.Open[string](ctx, cc, "orders")
	check(err)
	events, err := eventlog.Open[string](ctx, cc, "events")
	check(err)

	_, err = orders.Batch().Put("order/7", "paid").Put("outbox/7/paid", "order 7 was paid").Commit(ctx)
	check(err)

	for pending, err := range orders.Range(ctx, kv.Prefix("outbox/")) { // repeat this loop, also after a restart
		check(err)
		_, err = events.Append(ctx, pending.Value)
		check(err)
		_, err = orders.Delete(ctx, pending.Key)
		check(err)
	}

	for event, err := range events.Read(ctx, eventlog.Oldest) {
		check(err)
		fmt.Println(event.Value)
	}
	// Output: order 7 was paid
}

func ExampleConfig_ParseFlags() {
	config := copycat.DefaultConfig()
	if err := config.ParseFlags(flag.CommandLine, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
	if flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q", flag.Arg(0))
	}
	cc, err := copycat.NewCopyCat(config)
	if err != nil {
		log.Fatal(err)
	}
	defer cc.Shutdown()
}

func ExampleParseKeyring() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	text := strings.Repeat("5a", 32) // a real program reads this from a file of copycat keygen

	ring, err := copycat.ParseKeyring(text) // the contents of orders.keys
	check(err)
	orders, err := kv.Open[string](ctx, cc, "orders", kv.WithKeyring(ring))
	check(err)
	_, err = orders.Put(ctx, "4711", "paid")
	check(err)

	order, err := orders.Get(ctx, "4711")
	check(err)
	fmt.Println(order.Value)
	// Output: paid
}

// A map comes back from a backup under a new name, beside the live one.
func ExampleBackup() {
	cc, stop := startExampleNode()
	defer stop()
	ctx := context.Background()
	orders, err := kv.Open[int](ctx, cc, "orders")
	check(err)
	_, err = orders.Put(ctx, "tea", 2)
	check(err)

	var file bytes.Buffer // or any io.Writer
	_, err = copycat.Backup(ctx, cc, &file, copycat.BackupOptions{})
	check(err)

	only := copycat.RestoreOptions{Structures: []copycat.ID{*copycat.NamedID("orders")}}
	_, err = copycat.RestoreStructure(ctx, cc, &file, copycat.NamedID("orders-yesterday"), only)
	check(err)

	yesterday, err := kv.Open[int](ctx, cc, "orders-yesterday")
	check(err)
	tea, err := yesterday.Get(ctx, "tea")
	check(err)
	fmt.Println(tea.Value)
	// Output: 2
}

// A promotion ends the open handles with ErrRebuilt. KeepOpen opens them again, and the node keeps running.
func ExamplePromote() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "copycat-example-")
	check(err)
	defer func() { _ = os.RemoveAll(dir) }()
	oslo, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir + "/oslo", DataCenter: "oslo", Profile: copycat.Local})
	check(err)
	rome, err := copycat.NewCopyCat(&copycat.Config{
		CopyCatDataDir: dir + "/rome", DataCenter: "rome", Profile: copycat.Local, PeersToContact: []string{oslo.Status().GossipAddress},
	})
	check(err)
	defer rome.Shutdown()
	for len(oslo.Status().Nodes) < 2 || len(rome.Status().Nodes) < 2 { // the nodes hear of each other by gossip
		time.Sleep(10 * time.Millisecond)
	}
	check(copycat.SetPrimaryDataCenter(ctx, rome, "oslo"))

	kept, err := copycat.KeepOpen(ctx, rome, func(ctx context.Context, cc copycat.CopyCat) (*kv.Map[int], error) {
		return kv.Open[int](ctx, cc, "orders")
	})
	check(err)
	orders, err := kept.Get(ctx) // before each use
	check(err)
	_, err = orders.Put(ctx, "tea", 2)
	check(err)
	check(copycat.AwaitStandby(ctx, rome, copycat.NamedID("orders")))

	oslo.Shutdown() // the primary site is lost, and an operator decides to take over
	_, err = copycat.Promote(ctx, rome, copycat.PromoteOptions{})
	check(err)

	orders, err = kept.Get(ctx)
	check(err)
	tea, err := orders.Get(ctx, "tea")
	check(err)
	fmt.Println("tea:", tea.Value)
	// Output:
	// tea: 2
}

func ExampleRemoveNode() {
	cc, stop := startExampleNode()
	defer stop()
	dir, err := os.MkdirTemp("", "copycat-example-")
	check(err)
	defer func() { _ = os.RemoveAll(dir) }()
	lost, err := copycat.NewCopyCat(&copycat.Config{
		CopyCatDataDir: dir, NodeName: "storage-2", Profile: copycat.Local, PeersToContact: []string{cc.Status().GossipAddress},
	})
	check(err)
	for len(cc.Status().Nodes) < 2 { // the nodes hear of each other by gossip
		time.Sleep(10 * time.Millisecond)
	}
	lost.Shutdown()
	fmt.Println(removeStorage2(cc))
	// Output: <nil>
}

func removeStorage2(cc copycat.CopyCat) error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	err := copycat.RemoveNode(ctx, cc, "storage-2")
	for errors.Is(err, copycat.ErrNodeAlive) && ctx.Err() == nil { // gossip may not have noticed the crash yet
		time.Sleep(time.Second)
		err = copycat.RemoveNode(ctx, cc, "storage-2")
	}
	return err
}
