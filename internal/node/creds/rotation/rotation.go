// Package rotation reloads a running node's key and certificate files. The two key files change together, and so
// do the three TLS files: if one of a set is unusable, the node keeps what it had from that set.
package rotation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/node/config/setting"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/security"
)

// settle is how long changed files must stay the same before they are used. A file that is being written in
// place can look complete, for example between two certificates.
const settle = 500 * time.Millisecond

// Node is what a Reloader changes.
type Node interface {
	// Use makes both ports use c.
	Use(c security.Credentials) error
	// TryKey returns nil if the node stays connected to all peers with key, which it accepts already, as its cluster key.
	TryKey(ctx context.Context, key []byte) error
}

// Reloader holds a node's credentials. It is safe for concurrent use.
type Reloader struct {
	files    security.Files
	hostname string
	state    atomic.Pointer[state]

	mu       iolock.Mutex // held by Reload; guards what follows
	last     contents
	verified bool // the certificate in use has passed verify
}

type state struct {
	credentials security.Credentials
	fault       error
}

// New returns the reloader for a configuration. It reads the files at once, since they may have changed after
// the program read them.
func New(c *nodeconfig.Config) *Reloader {
	r := &Reloader{files: c.CredentialFiles(), hostname: c.Hostname}
	r.last = read(r.files)
	keys, keysErr := r.withKeys(c.Credentials())
	all, tlsErr := r.withTLS(keys)
	r.state.Store(&state{all, errors.Join(keysErr, tlsErr)})
	return r
}

// HasFiles reports whether there is anything to reload.
func (r *Reloader) HasFiles() bool { return r.files != security.Files{} }

// Credentials returns those in use. The TLS configuration is replaced, never changed.
func (r *Reloader) Credentials() security.Credentials { return r.state.Load().credentials }

// Fault returns why files are not in use, or nil.
func (r *Reloader) Fault() error { return r.state.Load().fault }

// Reload reads the files, and has n use what is usable. It reports whether the last of the changed files has
// just come into use. Fault says why some have not.
func (r *Reloader) Reload(ctx context.Context, n Node) (reloaded bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := read(r.files); now != r.last {
		if pace.Sleep(ctx, settle) != nil || read(r.files) != now {
			return false
		}
		r.last = now
	} else if r.Fault() == nil { // a fault can pass by itself: a certificate becomes valid, or peers get a key
		return false
	}
	current, tlsErr := r.withTLS(r.Credentials())
	next, keysErr := r.withKeys(current)
	if len(next.Key) > 0 && !accepts(current, next.Key) {
		if keysErr = tryKey(ctx, n, current, next.Key); keysErr != nil {
			r.state.Store(&state{current, errors.Join(keysErr, tlsErr)})
			return false
		}
	}
	r.state.Store(&state{next, errors.Join(keysErr, tlsErr, n.Use(next))})
	return r.Fault() == nil
}

// tryKey checks a cluster key that was not among the other keys before. The node goes on accepting it even if the
// check fails, so nodes that all get the same new key let each other switch.
func tryKey(ctx context.Context, n Node, current security.Credentials, key []byte) error {
	current.OtherKeys = append(slices.Clone(current.OtherKeys), key)
	if err := n.Use(current); err != nil {
		return err
	}
	if err := n.TryKey(ctx, key); err != nil {
		return fmt.Errorf("the cluster key file has a new key that not all live nodes accept yet: %w", err)
	}
	return nil
}

// contents are the files at one moment.
type contents struct{ key, otherKeys, cert, certKey, ca file }

// file is comparable, so that a change of the error counts as a change.
type file struct{ text, failure string }

func read(f security.Files) contents {
	return contents{readFile(f.ClusterKey), readFile(f.OtherClusterKeys), readFile(f.TLSCert), readFile(f.TLSKey), readFile(f.TLSCA)}
}

func readFile(path string) file {
	if path == "" {
		return file{}
	}
	content, err := setting.ReadFile(path)
	if err != nil {
		return file{failure: fmt.Sprintf("%q: %v", path, err)}
	}
	return file{text: string(content)}
}

func (f file) err() error {
	if f.failure == "" {
		return nil
	}
	return errors.New(f.failure)
}
