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
	"os"

	"github.com/copycat-replication/copycat"
)

var journalID = copycat.NamedID("journal")

func main() {
	cfg := copycat.DefaultConfig()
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
	sub, err := cc.Subscribe(journalID, machine)
	if err != nil {
		return err
	}
	go func() {
		for err := range sub.Errors() {
			log.Print(err)
		}
	}()
	if err := sub.ReadBarrier(ctx); err != nil {
		return err
	}
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		number, err := sub.Propose(ctx, []byte(lines.Text()))
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintf(out, "%d %q\n", number, lines.Text()); err != nil {
			return err
		}
	}
	return errors.Join(lines.Err(), sub.Unsubscribe(ctx))
}
