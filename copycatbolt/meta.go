package copycatbolt

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// MetaBucket is the name of the top-level bucket in which a copy keeps its position and the version. Skip it when you list the buckets
// in View. A [Tx] does not show it, and refuses to create it.
const MetaBucket = "copycatbolt.meta"

const (
	metaKey    = "meta"
	metaFormat = 1
)

// origin is the hash of the imported content with which a structure began, or zero. Every snapshot passes it on.
type origin [sha256.Size]byte

func (o origin) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, o[:]), nil }

func (o *origin) UnmarshalText(text []byte) error {
	decoded, err := hex.AppendDecode(nil, text)
	copy(o[:], decoded)
	return err
}

// owner names the structure of which a file is a copy.
type owner struct{ Cluster, Name string }

// meta is what a copy stores about itself. Every write transaction writes it anew.
type meta struct {
	Format int
	Owner  owner
	Origin origin `json:",omitzero"`
	// Position is that of the last whole log entry in the file. It is zero between Restore and SavePosition.
	Position copycat.Position
	// Partial is the position of the next entry, if the file has only some of its changes.
	Partial copycat.Position `json:",omitzero"`
	// Applied is the number of the last change in the file. It is zero after Restore.
	Applied uint64
	// Transaction is the ID of the transaction that wrote this. A later one is that of another program.
	Transaction int
	// Digest is that of the content. It is nil if release 0.15 has written the file last, until Open has computed it.
	Digest *digest `json:",omitzero"`
	// Unknown is the next change, if the copy has stopped there.
	Unknown *unknownChange `json:",omitzero"`
}

// unknownChange is a change for which the program has returned ErrUnknownChange. A snapshot must not take the copy
// past it before the program knows it, and the log may no longer have it by then.
type unknownChange struct {
	Data   []byte
	Commit copycat.Commit
}

const errWrittenBeside existingData = "another program, or a call through the *bolt.DB of a View, has written to this copy or has compacted it" + copyRemedies

// readMeta returns nil for a file that is no copy.
func readMeta(tx *bolt.Tx) (*meta, error) {
	bucket := tx.Bucket([]byte(MetaBucket))
	if bucket == nil || bucket.Get([]byte(metaKey)) == nil { // an export has only the version
		return nil, nil
	}
	m := &meta{}
	err := json.Unmarshal(bucket.Get([]byte(metaKey)), m)
	if m.Format > metaFormat {
		return nil, fmt.Errorf("%w: a newer version of copycatbolt has written the file", ErrFormat)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: bucket %s: %w", ErrCorrupt, MetaBucket, err)
	}
	return m, nil
}

// requireMeta is readMeta for a file that must be a copy, to which only this package has written.
func requireMeta(tx *bolt.Tx) (*meta, error) {
	m, err := readMeta(tx)
	switch {
	case err != nil:
		return nil, err
	case m == nil:
		return nil, fmt.Errorf("%w: bucket %s is missing", ErrCorrupt, MetaBucket)
	case !m.isFromLastCommit(tx):
		return nil, errWrittenBeside
	}
	return m, nil
}

// meta returns nil for a file that is no copy.
func (s *store) meta() (m *meta, err error) {
	err = s.read(func(tx *bolt.Tx) error {
		if m, err = readMeta(tx); m != nil && !m.isFromLastCommit(tx) {
			return errWrittenBeside
		}
		return err
	})
	return m, err
}

func (m *meta) isFromLastCommit(tx *bolt.Tx) bool {
	if tx.Writable() {
		return m.Transaction == tx.ID()-1
	}
	return m.Transaction == tx.ID()
}

func (m *meta) write(tx *bolt.Tx) error {
	m.Format, m.Transaction = metaFormat, tx.ID()
	data, err := json.Marshal(m)
	if err != nil {
		return err
	}
	bucket, err := tx.CreateBucketIfNotExists([]byte(MetaBucket))
	if err != nil {
		return err
	}
	return bucket.Put([]byte(metaKey), data)
}
