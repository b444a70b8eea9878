// Durable appends the lines of its input to a replicated journal that it keeps in bbolt, and prints each
// line's number. After a restart or a crash it resumes where the database stands.
//
//	echo hello | go run ./examples/durable
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"strings"

	"github.com/copycat-replication/copycat"
)

var journalID = copycat.NamedID("journal")

func main() {
	cfg := copycat.DefaultConfig()
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	path := flag.String("db", "journal.db", "the bbolt file")
	peers := flag.String("peers", "", "gossip addresses of other nodes, separated by commas")
	flag.StringVar(&cfg.CopyCatDataDir, "dir", cfg.CopyCatDataDir, "CopyCat's data directory")
	flag.IntVar(&cfg.CopyCatPort, "port", cfg.CopyCatPort, "the replication port")
	flag.IntVar(&cfg.GossipPort, "gossip", cfg.GossipPort, "the gossip port")
	flag.Parse()
	if *peers != "" {
		cfg.PeersToContact = []string{*peers}
	}
	j, err := openJournal(*path)
	if err != nil {
		log.Fatalf("%s: %v", *path, err)
	}
	if err := errors.Join(run(context.Background(), cfg, j, os.Stdin, os.Stdout), j.db.Close()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, cfg *copycat.Config, machine copycat.StateMachine, in io.Reader, out io.Writer) error {
	cc, err := copycat.NewCopyCat(cfg)
	if err != nil {
		return err
	}
	defer cc.Shutdown()
	kept, err := keepSubscribed(ctx, cc, machine)
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		sub, err := kept.Get(ctx)
		if err != nil {
			return err
		}
		number, err := sub.Propose(ctx, []byte(lines.Text()))
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintf(out, "%d %q\n", number, lines.Text()); err != nil {
			return err
		}
	}
	return errors.Join(lines.Err(), kept.Close(ctx))
}

// keepSubscribed subscribes again after a promotion, a recovery or an undo. The database then holds a history that
// the cluster has discarded, so it is erased. At the start, a foreign position is an error instead: the node
// may have joined the wrong cluster, and the database may be the only copy.
func keepSubscribed(ctx context.Context, cc copycat.CopyCat, machine copycat.StateMachine) (*copycat.Keeper[*copycat.Subscription], error) {
	opened := false
	return copycat.KeepOpen(ctx, cc, func(ctx context.Context, cc copycat.CopyCat) (*copycat.Subscription, error) {
		sub, err := catchUp(ctx, cc, machine)
		if opened && errors.Is(err, copycat.ErrForeignPosition) {
			err = errors.Join(err, machine.Restore(strings.NewReader(""))) // the keeper's next attempt finds it empty
		}
		opened = opened || err == nil
		return sub, err
	})
}

// catchUp returns a subscription whose state machine has all that is committed.
func catchUp(ctx context.Context, cc copycat.CopyCat, machine copycat.StateMachine) (*copycat.Subscription, error) {
	sub, err := cc.Subscribe(journalID, machine)
	if err != nil {
		return nil, err
	}
	go func() {
		for err := range sub.Errors() {
			log.Print(err)
		}
	}()
	return sub, sub.ReadBarrier(ctx)
}
