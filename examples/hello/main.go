// Command hello appends one word to a replicated text and prints the text. It is the README's example.
package main

import (
	"bytes"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/copycat-replication/copycat"
)

func main() {
	config := copycat.DefaultConfig()
	config.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	meow(config)
}

func meow(config *copycat.Config) {
	cc, err := copycat.NewCopyCat(config) // without peers, a one-node cluster
	if err != nil {
		log.Fatal(err)
	}
	defer cc.Shutdown()

	var text []byte // the replicated data structure
	provider := func() ([]byte, error) { return bytes.Clone(text), nil }
	proposeCh, commitCh, errorCh, loadSnapshot, err :=
		cc.SubscribeToDataStructureWithStringID("01KDH2T7Y3M8QW5ZB0RX4NC6VE", provider)
	if err != nil {
		log.Fatal(err)
	}

	proposeCh <- []byte("meow ")
	close(proposeCh) // unsubscribes once the change is delivered

	for change := range commitCh { // every subscriber's changes, in one order
		if change != nil {
			text = append(text, change...)
		} else if text, err = loadSnapshot(); err != nil { // nil: replace the state
			log.Fatal(err)
		}
	}
	for err := range errorCh {
		log.Print(err)
	}
	fmt.Println(string(text))
}
