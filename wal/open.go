package wal

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/dgraph-io/badger/v4"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// Open locks the directory, checks its format, recovers what it holds and
// starts a fresh segment. It makes the directory if there is none.
//
// Damage below the durable mark does not fail Open where it can be told whom
// it concerns: the groups that cannot be proven current are suspects, the
// places are in Damages, and nothing is deleted. Open fails with ErrLocked,
// ErrNewerFormat, a *DamageError if not even one segment can be attributed to
// this log, or what the file system says. A full disk does not fail it.
//
// A read that the disk refuses is tried again for up to a minute. After that a few pages
// are damage; many, or all that there are, fail Open with the disk's error, and nothing is changed.
func Open(opts Options) (*Log, error) { return OpenExpecting(opts, Expectation{}) }

// OpenExpecting is Open for a caller that knows what the log should hold, and decides whether to
// accept a loss. It also fails with ErrOtherLog, or with the error of Expectation.Accept. In both
// cases no existing file was changed.
func OpenExpecting(opts Options, expected Expectation) (*Log, error) {
	if opts.FS == nil || opts.Dir == "" {
		return nil, fmt.Errorf("wal: Options need FS and Dir")
	}
	o := opts.withDefaults()
	l := newLog(o)
	if err := vfs.MkdirAllSync(o.FS, o.Dir); err != nil {
		return nil, fmt.Errorf("wal: make %s: %w", o.Dir, err)
	}
	lock, err := o.FS.Lock(path.Join(o.Dir, lockName))
	if err != nil {
		if errors.Is(err, vfs.ErrLocked) {
			return nil, fmt.Errorf("%w: %s: %w", ErrLocked, o.Dir, err)
		}
		return nil, fmt.Errorf("wal: lock %s: %w", o.Dir, err)
	}
	l.lock = lock
	if err := l.start(expected); err != nil {
		for _, s := range l.index.order {
			_ = s.release()
		}
		_ = lock.Close()
		return nil, err
	}
	return l, nil
}

// start reads the log, asks the caller, and only then changes files.
func (l *Log) start(expected Expectation) error {
	names, err := l.fs.List(l.dir)
	if err != nil {
		return fmt.Errorf("wal: list %s: %w", l.dir, err)
	}
	numbers := segmentNumbers(names)
	r := recovery{l: l, expected: expected, ceiling: 1, quarantined: map[uint64]bool{}}
	if err := r.identify(numbers); err != nil {
		return err
	}
	if want := expected.Position.Identity; want != 0 && want != l.identity {
		return fmt.Errorf("%w: %s has log %016x, expected %016x", ErrOtherLog, l.dir, l.identity, want)
	}
	if err := r.run(numbers); err != nil {
		return err
	}
	found := r.findings()
	if expected.Accept != nil {
		err = expected.Accept(found)
	}
	if err == nil {
		err = r.repair(names, found)
	}
	if err != nil {
		return err
	}
	l.damages = r.damages
	l.reclaimer.planSweep(r.epoch > 0)
	if len(numbers) == 0 {
		l.erasures.beginClean()
	}
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	l.space.check()
	if err := l.writer.rollLocked(0); err != nil && !errors.Is(err, ErrDiskFull) {
		return err
	}
	if l.writer.active != nil {
		r.shrinkTail()
	}
	return nil
}

// repair makes the changes that an accepted recovery needs.
func (r *recovery) repair(names []string, found Findings) error {
	l := r.l
	if err := l.removeTemporaries(names); err != nil {
		return err
	}
	if r.lacksFormat {
		if err := vfs.ReplaceFile(l.fs, FormatFile(l.dir), temporarySuffix, encodeFormatFile(l.identity)); err != nil {
			return fmt.Errorf("wal: write %s: %w", formatName, err)
		}
	}
	if found.Missing != nil {
		for _, s := range l.index.order {
			s.keep = true
		}
	}
	if found.ColdMissing {
		l.index.noteColdLost()
	}
	return r.settleTail()
}

// removeTemporaries removes the files that a crash left half made.
func (e *env) removeTemporaries(names []string) error {
	for _, name := range names {
		if !strings.HasSuffix(name, temporarySuffix) {
			continue
		}
		if err := e.fs.Remove(path.Join(e.dir, name)); err != nil {
			return fmt.Errorf("wal: remove half-made file: %w", err)
		}
	}
	return nil
}

// segmentNumbers returns the numbers of the segments among names, in order.
func segmentNumbers(names []string) (numbers []uint64) {
	for _, name := range names {
		if n, ok := parseSegmentName(name); ok {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// Look reports whether a directory holds segments of a log, and whether one was begun there:
// Open may have had no room for a segment yet. If there is none, and there were some, they
// are gone, which Open cannot tell.
func Look(fsys vfs.FS, dir string) (segments, begun bool, err error) {
	names, err := fsys.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, false, fmt.Errorf("wal: list %s: %w", dir, err)
	}
	segments = slices.ContainsFunc(names, func(name string) bool { _, is := parseSegmentName(name); return is })
	return segments, segments || slices.Contains(names, formatName), nil
}

// HasCold reports whether the directory of a log holds a cold store, which is not opened for that.
func HasCold(fsys vfs.FS, dir string) (bool, error) {
	return fsys.Exists(path.Join(dir, coldDirectoryName, badger.ManifestFilename))
}

// identify finds the log's identity: in the FORMAT file, or, if that is gone or
// damaged, in a segment's head. A new directory gets one.
func (r *recovery) identify(numbers []uint64) error {
	l := r.l
	var refusal error
	f, err := l.fs.Open(path.Join(l.dir, formatName))
	switch {
	case err == nil:
		b := make([]byte, 4096)
		n, err := insistentFile{f, r}.ReadAt(b, 0)
		if err != io.EOF {
			refusal = err // unreadable is damaged
		}
		_ = f.Close()
		identity, ok, err := decodeFormatFile(b[:n])
		if err != nil {
			return err
		}
		if ok {
			l.identity = identity
			return nil
		}
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("wal: open %s: %w", formatName, err)
	case len(numbers) == 0:
		r.lacksFormat = true
		return l.newIdentity()
	}
	d := &DamageError{File: formatName, Offset: 0, Reason: "missing or damaged", Err: refusal}
	if !r.identityFromHeads(numbers) {
		return d
	}
	r.report(d)
	r.lacksFormat = true
	return nil
}

// newIdentity begins a log.
func (e *env) newIdentity() error {
	source := cmp.Or(e.opts.Entropy, rand.Reader)
	var id [8]byte
	if _, err := io.ReadFull(source, id[:]); err != nil {
		return fmt.Errorf("wal: identity of the log: %w", err)
	}
	e.identity = le.Uint64(id[:])
	return nil
}

func (r *recovery) identityFromHeads(numbers []uint64) bool {
	for _, n := range numbers {
		name := segmentName(n)
		f, err := r.l.fs.Open(path.Join(r.l.dir, name))
		if err != nil {
			continue
		}
		h, ok, err := readHead(insistentFile{f, r}, name)
		_ = f.Close()
		if err == nil && ok && h.number == n {
			r.l.identity = h.identity
			return true
		}
	}
	return false
}

// readHead reads a segment's head, whatever its length.
func readHead(f vfs.File, name string) (h segmentHead, ok bool, err error) {
	size, err := f.Size()
	if err != nil {
		return h, false, err
	}
	b := make([]byte, min(size, 4096))
	if n, err := f.ReadAt(b, 0); err != nil && n < len(b) {
		return h, false, nil // unreadable is damaged
	}
	if len(b) < headFixed {
		return h, false, nil
	}
	if n := int64(le.Uint32(b[12:])); n > int64(len(b)) && n <= size {
		b = make([]byte, n)
		if got, err := f.ReadAt(b, 0); err != nil && got < len(b) {
			return h, false, nil
		}
	}
	return decodeHead(b, name)
}
