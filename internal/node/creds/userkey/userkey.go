// Package userkey keeps the key that a user's nodes on loopback share when they have no ClusterKey.
//
// It is one file in the user's configuration directory, in the format of "copycat keygen". Where that file cannot be
// created, a process uses a random key of its own.
package userkey

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// maxFile is how much of the file is read.
const maxFile = 64 << 10

// Key is the user's key, or the process's.
type Key struct {
	Bytes []byte
	// Unshared says why no other process has the key. It is nil for the key in the file.
	Unshared error
	path     string
}

// Advice explains a peer that has another key.
func (k *Key) Advice() string {
	if k.Unshared != nil {
		return fmt.Sprintf("this node has neither a ClusterKey nor a file for its user's key (%v), so it connects only with nodes of its own process: "+
			"give all nodes the same ClusterKey (copycat keygen), or a writable home directory", k.Unshared)
	}
	return fmt.Sprintf("this node has no ClusterKey, so it connects only with nodes that also use its user's key in %s: "+
		"give nodes of different users the same ClusterKey (copycat keygen), set Insecure on all nodes or on none, "+
		"and restart all nodes together to add a key", k.path)
}

// processKey is also what a new file gets, so that the nodes which this process has started without a file still match.
var processKey = sync.OnceValue(func() []byte {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // it never fails
	return key
})

// held is the key that Get returns while Hold is in force.
var held struct {
	iolock.Mutex
	holders int
	key     *Key
}

// Get returns the key for a node, and creates its file if necessary. It returns ErrConfig if the file is unusable.
func Get() (*Key, error) {
	held.Lock()
	defer held.Unlock()
	if held.holders > 0 {
		return held.key, nil
	}
	path, err := locate()
	if err == nil && !exists(path) {
		err = create(path)
	}
	if err != nil {
		return &Key{Bytes: processKey(), Unshared: err}, nil
	}
	return read(path)
}

// Stored returns the key in the file, or nil if there is no file. It returns ErrConfig if the file is unusable.
func Stored() (*Key, error) {
	if path, err := locate(); err == nil && exists(path) {
		return read(path)
	}
	return nil, nil
}

// Hold keeps Get from writing to the user's directory until release is called. Meanwhile all nodes of this process get
// the stored key if there is a usable one, and otherwise the process's.
func Hold() (release func()) {
	held.Lock()
	defer held.Unlock()
	if held.holders++; held.holders == 1 {
		if held.key, _ = Stored(); held.key == nil {
			held.key = &Key{Bytes: processKey(), Unshared: errors.New("copycattest creates none")}
		}
	}
	return func() {
		held.Lock()
		defer held.Unlock()
		held.holders--
	}
}

func locate() (string, error) {
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "copycat", "loopback.key"), err
}

// exists is false below a directory that this user may not enter, such as a HOME inherited from root.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func read(path string) (*Key, error) {
	key, err := decode(path)
	if err != nil {
		return nil, fault.Config("the user's key file %s, which a node without a ClusterKey uses: %w; "+
			"correct that, or set a ClusterKey; the file's owner may delete it while none of that user's nodes runs", path, err)
	}
	return &Key{Bytes: key, path: path}, nil
}

func decode(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // to open a pipe would block
		return nil, errors.New("it is not a regular file")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
	content, err := io.ReadAll(io.LimitReader(f, maxFile))
	if err != nil {
		return nil, err
	}
	text, err := usertext.Decode(content)
	if err != nil {
		return nil, err
	}
	key, err := nodeconfig.DecodeClusterKey(text)
	if err != nil {
		return nil, err
	}
	return key, makePrivate(f) // last, because the path may be a link to a file that is no key
}

// create links a complete file into place, so that processes which start together agree on one key.
func create(path string) error {
	if err := checkMayCreate(path); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "new-key-")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }() // nothing reads a leftover
	_, err = fmt.Fprintln(f, hex.EncodeToString(processKey()))
	if err = errors.Join(err, makePrivate(f), f.Sync(), f.Close()); err != nil { // some file systems have no modes
		return fmt.Errorf("create %s: %w", path, err)
	}
	if err := os.Link(f.Name(), path); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
