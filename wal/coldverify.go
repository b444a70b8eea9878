package wal

import (
	"errors"
	"fmt"
	"time"
)

// Badger's compactions parse blocks without verifying them, in goroutines that nobody can guard. At a bad block they
// panic, or take it for the table's end and drop the rest. So a store with tables first opens read-only and without
// compactions. The reclaimer verifies the tables in steps, and then opens the store again for writing.

// verifyStep is about how many bytes of tables one step reads.
const verifyStep = 8 << 20

// errUnverified says that the store takes no writes yet. Each attempt advances the verification.
var errUnverified = errors.New("wal: the cold store is being verified")

// verify does one step of the verification. It returns nil once the store may be opened for writing.
// The caller holds reclaimer.mu, and does not use the store.
func (c *coldTier) verify() error {
	store, release, err := c.forReading()
	if err != nil {
		return err
	}
	if !c.verifying.Load() {
		release()
		return nil
	}
	err = c.verifySome(store.(*badgerCold))
	release()
	if err != nil {
		return err
	}
	return c.closeVerified()
}

// verifySome fails the store at a corrupt table. After a read error, the disk gets the same time as when the store opens.
func (c *coldTier) verifySome(store *badgerCold) error {
	if time.Now().Before(c.unreadable.retryAt) {
		return c.unreadable.err
	}
	for read := int64(0); len(store.unverified) > 0; store.unverified = store.unverified[1:] {
		if read >= verifyStep {
			return errUnverified
		}
		size, err := checkTable(store.unverified[0], allBlocks)
		switch {
		case err == nil:
			read += size
			c.unreadable = coldRefusal{}
			c.refused.Store(nil)
		case !isShortage(err) && isColdDamage(err, c.unreadable.isFinal()):
			return c.fail(err)
		default:
			c.unreadable.note(fmt.Errorf("wal: verify cold store: %w", err), time.Now())
			c.refused.Store(&coldFailure{c.unreadable.err})
			return c.unreadable.err
		}
	}
	return nil
}

// closeVerified waits for the readers and closes the store. Its next user opens it with compactions.
func (c *coldTier) closeVerified() error {
	c.use.Lock()
	defer c.use.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return ErrClosed
	}
	store := c.store
	c.store, c.verified = nil, true
	c.verifying.Store(false)
	c.badger.Store(nil)
	return store.Close()
}
