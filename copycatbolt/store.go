package copycatbolt

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
)

// store owns the file at a path. A file that was replaced stays open until its last reader has finished, so a swap
// neither waits for readers nor makes them wait.
type store struct {
	path   string
	life   context.Context // ends when close is called
	end    context.CancelFunc
	closed chan struct{} // when no file is open any more

	onChange func(Changes) // may be nil

	replacing chan struct{} // a mutex for the file that replaces the current one. Take it before writing

	writing  iolock.Mutex    // held during a write transaction
	uncopied *keySet         // the keys that a running Compact has yet to copy, or nil
	retired  <-chan struct{} // closes with the handle that had the last failed sync

	mu        sync.Mutex
	current   *file // nil after close. The store counts as one of its users
	openFiles int
	closeErr  error
}

func openStore(path string) (*store, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if err := createIfEmpty(path); err != nil {
		return nil, err
	}
	f, err := openFile(path)
	if err != nil {
		return nil, err
	}
	if path, err = filepath.EvalSymlinks(path); err == nil { // a rename would replace the link
		err = removeIfPresent(path + restoringSuffix)
	}
	if err != nil {
		return nil, errors.Join(err, f.close())
	}
	return newStore(path, f), nil
}

func newStore(path string, f *file) *store {
	f.users = 1
	life, end := context.WithCancel(context.Background())
	return &store{path: path, life: life, end: end, closed: make(chan struct{}), replacing: make(chan struct{}, 1), current: f, openFiles: 1}
}

// use calls do with the current file, which stays open until do returns.
func (s *store) use(do func(*file) error) error {
	f, err := s.acquire()
	if err != nil {
		return err
	}
	defer s.release(f)
	return do(f)
}

// view is View on the current file.
func (s *store) view(do func(*bolt.Tx) error) error {
	return s.use(func(f *file) error { return f.View(do) })
}

// read is file.read on the current file.
func (s *store) read(do func(*bolt.Tx) error) error {
	return s.use(func(f *file) error { return f.read(do) })
}

// scan is read for a function that reads the whole file.
func (s *store) scan(ctx context.Context, do func(*bolt.Tx) error) error {
	return s.use(func(f *file) error {
		return f.read(func(tx *bolt.Tx) error {
			if err := f.prefetch(ctx, tx); err != nil {
				return err
			}
			return do(tx)
		})
	})
}

func (s *store) acquire() (*file, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return nil, s.errClosed()
	}
	s.current.users++
	return s.current, nil
}

func (s *store) release(f *file) {
	s.mu.Lock()
	f.users--
	isLast := f.users == 0
	s.mu.Unlock()
	if !isLast {
		return
	}
	err := f.close()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeErr = errors.Join(s.closeErr, err)
	if s.openFiles--; s.openFiles == 0 {
		close(s.closed)
	}
}

func (s *store) install(next *file) {
	s.mu.Lock()
	next.users = 1
	s.openFiles++
	unused := next // if the store was closed meanwhile
	if s.current != nil {
		unused, s.current = s.current, next
	}
	s.mu.Unlock()
	s.release(unused)
}

// whileOpen returns a context that also ends when close is called.
func (s *store) whileOpen(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.life, func() { cancel(copycat.ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

func (s *store) errClosed() error { return fmt.Errorf("%s: %w", s.path, copycat.ErrClosed) }

// close refuses new users, and waits for the others until ctx ends.
func (s *store) close(ctx context.Context) error {
	s.end()
	s.mu.Lock()
	f := s.current
	s.current = nil
	s.mu.Unlock()
	if f != nil {
		s.release(f)
	}
	select {
	case <-s.closed:
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.openFiles > 0 {
		return fmt.Errorf("%s is still in use: %w", s.path, ctx.Err())
	}
	return s.closeErr
}
