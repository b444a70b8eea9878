// Command hello appends one word to a replicated text and prints the text. It is the README's example.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"log"
	"os"

	"github.com/copycat-replication/copycat"
)

func main() {
	config := copycat.DefaultConfig() // without peers, a one-node cluster in ./copy-cat-db
	check(config.ParseFlags(flag.CommandLine, os.Args[1:]))
	cc, err := copycat.NewCopyCat(config)
	check(err)
	defer cc.Shutdown()

	var text []byte // the replicated data structure
	provider := func() ([]byte, error) { return bytes.Clone(text), nil }
	proposeCh, commitCh, errorCh, loadSnapshot, err :=
		cc.SubscribeToDataStructureWithStringID("01KDH2T7Y3M8QW5ZB0RX4NC6VE", provider)
	check(err)

	proposeCh <- []byte("meow ")
	close(proposeCh) // unsubscribes once the change is delivered

	for change := range commitCh { // every subscriber's changes, in one order
		if change != nil {
			text = append(text, change...)
		} else { // nil: replace the state
			text, err = loadSnapshot()
			check(err)
		}
	}
	for err := range errorCh {
		log.Print(err)
	}
	fmt.Println(string(text))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
