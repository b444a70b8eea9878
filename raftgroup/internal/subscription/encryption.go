package subscription

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/copycat-replication/copycat/internal/crypt/keys"
	"github.com/copycat-replication/copycat/internal/text/redact"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// The replica's step encrypts batches and the base as it proposes them, and the cursor decrypts them.
// This file has the rest: snapshots, digests and error texts.

// isKeyed reports whether the subscription is for an encrypted structure.
func (l *link) isKeyed() bool { return l.cfg.Keyring != nil || l.cfg.Relay }

// newCipher returns a cipher for one goroutine, or nil unless isKeyed.
func (l *link) newCipher() *grouplog.Cipher {
	return grouplog.NewCipher(l.cfg.Keyring, l.cfg.Relay)
}

// watchKeyring has the replica look at each change of the keyring, even while it is quiesced.
func (s *Subscription) watchKeyring() {
	if ring := s.cfg.Keyring; ring != nil {
		s.unwatchKeyring = (*keys.Ring)(ring).Watch(s.wakeSource)
	}
}

// endOnKeyError ends the subscription if err is a *api.KeyError, which no retry would cure. It runs where
// user code is called.
func (dl *delivery) endOnKeyError(err error) bool {
	if _, ok := errors.AsType[*api.KeyError](err); !ok {
		return false
	}
	if g := dl.source(); g != nil && errors.Is(err, api.ErrTampered) {
		g.NoteError(err)
	}
	dl.endAtOnce(err)
	return true
}

// encrypting returns a function that encrypts what write writes, if the structure is encrypted.
func (s snapshots) encrypting(at *grouplog.State, write func(io.Writer) error) func(io.Writer) error {
	if at.Encryption == nil {
		return write
	}
	return func(file io.Writer) error {
		w, err := at.Encryption.Active().NewWriter(file, s.cfg.Keyring, at.Index, s.env.ReadRandom)
		if err == nil {
			err = write(w)
		}
		if err == nil {
			err = w.Close()
		}
		return err
	}
}

// plaintext returns the user's bytes of a snapshot, with their size.
func (s snapshots) plaintext(at *LoadPoint) (io.Reader, int64, error) {
	plain, size, err := s.newCipher().OpenSnapshot(at.State, at.Reader, at.Reader.UserSize())
	if err != nil {
		return nil, 0, err
	}
	head := make([]byte, min(size, int64(kindBytes)))
	if _, err := io.ReadFull(plain, head); err != nil {
		return nil, 0, err
	}
	s.evidence.noteStored(head)
	return io.MultiReader(bytes.NewReader(head), plain), size, nil
}

// failLoad has a snapshot file fetched again, unless the fault is not the file's: its checksums are right.
func failLoad(g Source, at *LoadPoint, err error) error {
	if _, permanent := errors.AsType[*api.KeyError](err); permanent {
		return fmt.Errorf("group %s: snapshot %d: %w", g.Key(), at.State.Index, err)
	}
	if !errors.Is(err, api.ErrClosed) {
		g.Refetch(at.Ref, err)
	}
	return err
}

// hideDigest returns what may be published of a state's digest, or nil.
func (m *machine) hideDigest(at *grouplog.State, digest []byte) []byte {
	if at.Encryption != nil && digest != nil {
		digest, _ = at.Encryption.Active().Digest(m.cfg.Keyring, at.Index, digest) // the step reports a missing key
	}
	return digest
}

// forStatus strips what user code has said from an error, since the status travels to other nodes and into logs.
func (l *link) forStatus(err error) error {
	if l.cfg.Keyring == nil {
		return err
	}
	for _, fault := range []error{api.ErrBaseTooLarge, api.ErrStateMachine, api.ErrProvider} {
		if errors.Is(err, fault) {
			return redact.Safe{Err: fmt.Errorf("structure %s: %w; it is encrypted, so only its subscriber gets the details", l.cfg.Structure, fault)}
		}
	}
	return err
}
