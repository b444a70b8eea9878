// Durable appends the lines of its input to a journal in a replicated bbolt database, and prints each line's number.
// At the end of the input it prints the journal's length. After a restart or a crash it resumes where the file stands.
//
//	echo hello | go run ./examples/durable
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycatbolt"
)

var linesBucket = []byte("lines")

// appendLine runs on every copy, and its result goes to the caller of Propose.
func appendLine(tx *copycatbolt.Tx, line string, _ copycat.Commit) (number uint64, err error) {
	lines, err := tx.CreateBucketIfNotExists(linesBucket)
	if err != nil {
		return 0, err
	}
	if number, err = lines.NextSequence(); err != nil {
		return 0, err
	}
	return number, lines.Put(binary.BigEndian.AppendUint64(nil, number), []byte(line))
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) (err error) {
	cfg := copycat.DefaultConfig()
	path := flag.String("db", "journal.db", "the bbolt file")
	if err := cfg.ParseFlags(flag.CommandLine, os.Args[1:]); err != nil {
		return err
	}
	cc, err := copycat.NewCopyCat(cfg)
	if err != nil {
		return err
	}
	defer cc.Shutdown()
	db, err := copycatbolt.Open(ctx, cc, "journal", *path, appendLine)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close(ctx)) }()

	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		number, err := db.Propose(ctx, input.Text())
		if err != nil {
			return err
		}
		fmt.Printf("%d %q\n", number, input.Text())
	}
	return errors.Join(input.Err(), db.Read(ctx, copycat.Linearizable, func(tx *copycatbolt.Tx) error {
		if lines := tx.Bucket(linesBucket); lines != nil {
			fmt.Println("lines in the journal:", lines.Sequence())
		}
		return nil
	}))
}
