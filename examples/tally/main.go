// Command tally counts votes. Each program has the whole tally in its own memory.
package main

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"maps"
	"os"
	"sync"

	"github.com/copycat-replication/copycat"
)

// tally is the data structure: this program's copy of it.
type tally struct {
	mu    sync.RWMutex // for readers: CopyCat makes one call at a time
	votes map[string]int
}

// Apply makes changes that are committed: the same ones in the same order on every node.
func (t *tally) Apply(_ uint64, changes [][]byte) (results []any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, change := range changes {
		t.votes[string(change)]++
		results = append(results, t.votes[string(change)]) // what Propose returns
	}
	return results
}

// Capture takes a copy of the state, and returns what writes it into a snapshot.
func (t *tally) Capture() (func(io.Writer) error, error) {
	votes := maps.Clone(t.votes)
	return func(w io.Writer) error { return gob.NewEncoder(w).Encode(votes) }, nil
}

// Restore replaces the state by that of a snapshot, which is empty if there was none.
func (t *tally) Restore(from io.Reader) error {
	votes := make(map[string]int)
	if err := gob.NewDecoder(from).Decode(&votes); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.votes = votes
	return nil
}

// vote votes, and returns how many have voted for the same.
func vote(ctx context.Context, cc copycat.CopyCat, what string) (any, error) {
	id, err := copycat.ParseID("01KDDW3F8TQ6ZC0V7RNB5HXM2E") // which tally: all programs have to agree on it
	if err != nil {
		return nil, err
	}
	sub, err := cc.Subscribe(id, &tally{votes: make(map[string]int)})
	if err != nil {
		return nil, err
	}
	defer sub.Unsubscribe(ctx)
	return sub.Propose(ctx, []byte(what)) // returns when it is committed, and applied here
}

func main() {
	what := "cats"
	if len(os.Args) > 1 {
		what = os.Args[1]
	}
	config := copycat.DefaultConfig() // a cluster of one node, in ./copy-cat-db
	config.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	cc, err := copycat.NewCopyCat(config)
	if err != nil {
		log.Fatal(err)
	}
	votes, err := vote(context.Background(), cc, what)
	cc.Shutdown()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("votes for", what+":", votes)
}
