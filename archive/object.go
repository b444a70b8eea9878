package archive

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/klauspost/compress/s2"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// An archive has these objects:
//
//	id                            Random text, by which archivers recognize the store. Readers ignore it.
//	TIMELINE/round/SEQ            A round, and then the entries that it holds itself
//	TIMELINE/checkpoint/SEQ-TIME  The state after that round
//	TIMELINE/data/SEQ-RANDOM-N    Part N of a base, or a pack of entries. No round before SEQ refers to it.
//
// TIMELINE is the cluster's ID, a hyphen and the catalog's incarnation, with underscores for its punctuation. So a server
// that lists folder by folder returns the timelines in byte order too. The incarnation's first number rises with each
// step back of the clock. SEQ is a round's number and TIME its end in Unix milliseconds, each as 16 decimal digits.
//
// Every object is the magic, a 64-bit checksum, a 32-bit version and one S2 block with the content. Integers are
// little-endian. The checksum is the XXH64 of the version and the block, seeded with the XXH64 of the object's name, so
// it also detects a renamed object. Later versions keep these first 20 bytes. An object has at most 64 MiB.
//
// A round and a state are JSON, preceded by a 32-bit length; state.go defines their fields. Each round has the checksum
// of the one before. A base is a structure's data as in a backup, of at most 1 TiB, in parts of 4 MiB. Entries are
// stored as they are there.
//
// A state's Keep, Start and Descent, a head's Sum and SumFrom, a gap's Step and a round's Jumped and FinalLevel are optional, and
// ed47a612 drops them. A Sealed round has no checksum of the one before, so that release reports corruption there, and
// never takes a sealed timeline's end for the latest moment. TestGoldenArchive restores an archive of version 1, and
// FuzzArchive alters it.
const (
	magic         = "\x89CCARCH\n"
	formatVersion = 1
	checksumAt    = len(magic)
	versionAt     = checksumAt + 8
	blockAt       = versionAt + 4

	// maxContent bounds an object after decompression.
	maxContent = 128 << 20
)

// seal returns an object and its checksum.
func seal(name string, content []byte) ([]byte, uint64, error) {
	if len(content) > maxContent {
		return nil, 0, fmt.Errorf("%s has %d bytes: %w", name, len(content), ErrObjectTooLarge)
	}
	object := make([]byte, blockAt+s2.MaxEncodedLen(len(content)))
	//lint:ignore SA1019 S2 is part of the archive's format.
	object = object[:blockAt+len(s2.Encode(object[blockAt:], content))]
	if len(object) > MaxObjectSize {
		return nil, 0, fmt.Errorf("%s has %d bytes: %w", name, len(object), ErrObjectTooLarge)
	}
	copy(object, magic)
	binary.LittleEndian.PutUint32(object[versionAt:], formatVersion)
	sum := checksum(name, object)
	binary.LittleEndian.PutUint64(object[checksumAt:], sum)
	return object, sum, nil
}

func checksum(name string, object []byte) uint64 {
	d := xxhash.NewWithSeed(xxhash.Sum64String(name))
	_, _ = d.Write(object[versionAt:]) // it never fails
	return d.Sum64()
}

// unseal returns an object's content and checksum.
func unseal(name string, object []byte) ([]byte, uint64, error) {
	if len(object) < blockAt || !bytes.HasPrefix(object, []byte(magic)) {
		return nil, 0, corrupt(name, "this is no object of an archive")
	}
	sum := checksum(name, object)
	if sum != binary.LittleEndian.Uint64(object[checksumAt:]) {
		return nil, 0, corrupt(name, "wrong checksum")
	}
	if v := binary.LittleEndian.Uint32(object[versionAt:]); v != formatVersion {
		return nil, 0, fmt.Errorf("archive object %q: %w: it has version %d, and this build reads version %d", name, copycat.ErrNewerFormat, v, formatVersion)
	}
	if size, err := s2.DecodedLen(object[blockAt:]); err != nil || size > maxContent {
		return nil, 0, corrupt(name, "its size is invalid, or above %d bytes", maxContent)
	}
	content, err := s2.Decode(nil, object[blockAt:])
	if err != nil {
		return nil, 0, corrupt(name, "%w", err)
	}
	return content, sum, nil
}

// encode returns the content of a round or a checkpoint: the length of its JSON, the JSON, and a round's entries.
func encode[T round | state](record *T, entries []byte) ([]byte, error) {
	text, err := json.Marshal(record)
	return slices.Concat(binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text, entries), err
}

func decode[T round | state](name string, content []byte) (_ *T, entries []byte, _ error) {
	if len(content) < 4 || uint64(binary.LittleEndian.Uint32(content)) > uint64(len(content)-4) {
		return nil, nil, corrupt(name, "it ends too early")
	}
	record, end := new(T), 4+int(binary.LittleEndian.Uint32(content))
	if err := json.Unmarshal(content[4:end], record); err != nil {
		return nil, nil, corrupt(name, "%w", err)
	}
	return record, content[end:], nil
}

// The folders of a timeline. The names in each start with a round's number.
const (
	rounds      = "/round/"
	checkpoints = "/checkpoint/"
	data        = "/data/"
)

func number(n uint64) string { return fmt.Sprintf("%016d", n) }

// cutNumber splits a name at its first hyphen, and reads the number before that.
func cutNumber(name string) (n uint64, rest string, ok bool) {
	digits, rest, _ := strings.Cut(name, "-")
	n, err := strconv.ParseUint(digits, 10, 62)
	return n, rest, err == nil && digits == number(n)
}

const (
	attempts   = 5
	firstPause = 50 * time.Millisecond
	// requestTimeout is for a request without data. Each slowestRate bytes add a second.
	requestTimeout = 30 * time.Second
	slowestRate    = 128 << 10
)

// errTaken means that another writer has created an object first.
var errTaken = errors.New("another archiver has written it")

// client adds checksums, timeouts and a few retries to a store.
type client struct {
	store Store
	wrote atomic.Int64 // bytes
	// pinned is the ID object of a directory that an archiver has identified, or nil. It changes only between writers.
	pinned *[]byte
}

// isRefusal reports whether repeating a request is of no use until somebody changes the configuration.
func isRefusal(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, copycat.ErrConfig) || errors.Is(err, ErrUnconditional) || errors.Is(err, copycat.ErrNewerFormat)
}

func retry(ctx context.Context, size int, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout+time.Duration(size/slowestRate)*time.Second)
	defer cancel()
	for attempt, pause := 1, firstPause; ; attempt, pause = attempt+1, 2*pause {
		err := request(ctx)
		answered := err == nil || errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrObjectTooLarge) || isRefusal(err)
		if answered || attempt == attempts || pace.Sleep(ctx, pause) != nil {
			return err
		}
	}
}

func (c *client) create(ctx context.Context, name string, object []byte) error {
	return retry(ctx, len(object), func(ctx context.Context) error {
		if err := c.checkDirectory(ctx); err != nil {
			return err
		}
		return c.store.Create(ctx, name, object)
	})
}

func (c *client) read(ctx context.Context, name string) (object []byte, _ error) {
	err := retry(ctx, partSize, func(ctx context.Context) (err error) {
		object, err = c.store.Read(ctx, name)
		return err
	})
	return object, err
}

// receipt describes a stored object.
type receipt struct {
	sum  uint64
	size int64
}

// writeError is a failure of the store to create an object.
type writeError struct {
	name string
	err  error
}

func (e writeError) Error() string { return fmt.Sprintf("write %s: %v", e.name, e.err) }

func (e writeError) Unwrap() error { return e.err }

// put creates an object. A retry can meet its own first attempt, so an existing object is compared.
func (c *client) put(ctx context.Context, name string, content []byte) (receipt, error) {
	object, sum, err := seal(name, content)
	if err != nil {
		return receipt{}, err
	}
	err = c.create(ctx, name, object)
	if errors.Is(err, fs.ErrExist) {
		var existing []byte
		existing, err = c.read(ctx, name)
		if err == nil && !bytes.Equal(existing, object) {
			err = errTaken
		}
	}
	if err != nil {
		return receipt{}, writeError{name, err}
	}
	c.wrote.Add(int64(len(object)))
	return receipt{sum, int64(len(object))}, nil
}

// get returns an object's content and checksum.
func (c *client) get(ctx context.Context, name string) ([]byte, uint64, error) {
	object, err := c.read(ctx, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, 0, missing(name)
	case errors.Is(err, ErrObjectTooLarge) || len(object) > MaxObjectSize:
		return nil, 0, corrupt(name, "%w", ErrObjectTooLarge)
	case err != nil:
		return nil, 0, fmt.Errorf("read %s: %w", name, err)
	}
	return unseal(name, object)
}

func missing(name string) *DamageError {
	return &DamageError{Object: name, Err: fmt.Errorf("it is missing: %w", fs.ErrNotExist)}
}

func (c *client) delete(ctx context.Context, name string) error {
	err := retry(ctx, 0, func(ctx context.Context) error {
		if err := c.checkDirectory(ctx); err != nil {
			return err
		}
		return c.store.Delete(ctx, name)
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	return nil
}

// list yields the names in a folder that sort after one, both without the folder. An error comes last.
func (c *client) list(ctx context.Context, folder, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for after := folder + after; ; {
			var page []string
			err := retry(ctx, 0, func(ctx context.Context) (err error) {
				page, err = c.store.List(ctx, folder, after)
				return err
			})
			if err == nil && len(page) > 0 && page[len(page)-1] <= after {
				err = errors.New("the store has repeated a page")
			}
			if err != nil {
				yield("", fmt.Errorf("list %q: %w", folder, err))
				return
			}
			for _, name := range page {
				if !yield(strings.TrimPrefix(name, folder), nil) {
					return
				}
			}
			if len(page) == 0 {
				return
			}
			after = page[len(page)-1]
		}
	}
}

// walk calls visit for the numbered names in a folder, from a number on, until visit returns false.
func (c *client) walk(ctx context.Context, folder string, from uint64, visit func(seq uint64, name string) bool) error {
	after := ""
	if from > 0 {
		after = number(from-1) + "~"
	}
	for name, err := range c.list(ctx, folder, after) {
		if err != nil {
			return err
		}
		if seq, _, ok := cutNumber(name); ok && !visit(seq, name) {
			break
		}
	}
	return nil
}
