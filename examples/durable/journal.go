package main

import (
	"encoding/binary"
	"encoding/gob"
	"errors"
	"io"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

var (
	linesBucket = []byte("lines")
	metaBucket  = []byte("meta")
	positionKey = []byte("position")
)

// journal is a numbered list of lines in a bbolt file. Appending is not idempotent, so a change that
// was applied twice would show.
type journal struct{ db *bolt.DB }

var _ copycat.Durable = journal{}

func openJournal(path string) (journal, error) {
	// bbolt cannot grow its memory map while a snapshot is being read, so start with a large one.
	db, err := bolt.Open(path, 0o600, &bolt.Options{Timeout: time.Second, InitialMmapSize: 1 << 30})
	if err != nil {
		return journal{}, err
	}
	if err := db.Update(createBuckets); err != nil {
		return journal{}, errors.Join(err, db.Close())
	}
	return journal{db}, nil
}

func createBuckets(tx *bolt.Tx) error {
	_, linesErr := tx.CreateBucketIfNotExists(linesBucket)
	_, metaErr := tx.CreateBucketIfNotExists(metaBucket)
	return errors.Join(linesErr, metaErr)
}

// ApplyCommit stores the lines and their position in one transaction.
func (j journal) ApplyCommit(c copycat.Commit, lines [][]byte) (numbers []any) {
	err := j.db.Update(func(tx *bolt.Tx) error {
		for _, line := range lines {
			number, err := appendLine(tx, line)
			if err != nil {
				return err
			}
			numbers = append(numbers, number)
		}
		return putPosition(tx, c.Position)
	})
	if err != nil {
		panic(err) // ends the subscription; the next one resumes before these lines
	}
	return numbers
}

// AppliedPosition tells CopyCat where to resume.
func (j journal) AppliedPosition() (p copycat.Position, err error) {
	err = j.db.View(func(tx *bolt.Tx) error { return p.UnmarshalBinary(tx.Bucket(metaBucket).Get(positionKey)) })
	return p, err
}

// SavePosition stores a position that comes without changes.
func (j journal) SavePosition(p copycat.Position) error {
	return j.db.Update(func(tx *bolt.Tx) error { return putPosition(tx, p) })
}

// Apply completes the StateMachine interface. CopyCat calls ApplyCommit instead.
func (j journal) Apply(first uint64, lines [][]byte) []any {
	return j.ApplyCommit(copycat.Commit{First: first}, lines)
}

// Capture opens a read transaction, which is a consistent view that copies nothing.
func (j journal) Capture() (func(io.Writer) error, error) {
	tx, err := j.db.Begin(false)
	if err != nil {
		return nil, err
	}
	return func(w io.Writer) error {
		to := gob.NewEncoder(w)
		err := tx.Bucket(linesBucket).ForEach(func(_, line []byte) error { return to.Encode(line) })
		return errors.Join(err, tx.Rollback())
	}, nil
}

// StateSize tells CopyCat that every snapshot is the whole state. The database is larger than its snapshot.
func (j journal) StateSize() int64 {
	size := int64(-1) // unknown
	_ = j.db.View(func(tx *bolt.Tx) error {
		size = tx.Size()
		return nil
	})
	return size
}

// Restore erases the position first, so that a crash halfway leads to another Restore.
func (j journal) Restore(r io.Reader) error {
	err := j.db.Update(func(tx *bolt.Tx) error {
		return errors.Join(tx.DeleteBucket(metaBucket), tx.DeleteBucket(linesBucket), createBuckets(tx))
	})
	for from, more := gob.NewDecoder(r), true; more && err == nil; {
		err = j.db.Update(func(tx *bolt.Tx) (err error) {
			more, err = restoreBatch(tx, from)
			return err
		})
	}
	return err
}

// restoreBatch appends a bounded number of lines, because bbolt holds a transaction in memory.
func restoreBatch(tx *bolt.Tx, from *gob.Decoder) (more bool, err error) {
	const batchBytes, lineOverhead = 16 << 20, 128
	for size := 0; size < batchBytes; {
		var line []byte
		if err := from.Decode(&line); errors.Is(err, io.EOF) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		if _, err := appendLine(tx, line); err != nil {
			return false, err
		}
		size += len(line) + lineOverhead
	}
	return true, nil
}

func appendLine(tx *bolt.Tx, line []byte) (number uint64, err error) {
	lines := tx.Bucket(linesBucket)
	if number, err = lines.NextSequence(); err != nil {
		return 0, err
	}
	return number, lines.Put(binary.BigEndian.AppendUint64(nil, number), line)
}

func putPosition(tx *bolt.Tx, p copycat.Position) error {
	data, err := p.MarshalBinary()
	if err != nil {
		return err
	}
	return tx.Bucket(metaBucket).Put(positionKey, data)
}
