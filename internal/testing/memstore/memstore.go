// Package memstore is an archive.Store in memory, for tests in virtual time, and the conformance test of all stores.
// It does not import package archive, so that package's own tests can use it.
package memstore

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
)

// Op is a method of a store.
type Op string

// The methods.
const (
	Create Op = "create"
	Read   Op = "read"
	List   Op = "list"
	Delete Op = "delete"
)

// Hook runs in place of each request. It calls do to carry the request out, and may delay it, refuse it, repeat
// it or lose its answer. For List, name is the prefix.
type Hook func(ctx context.Context, op Op, name string, do func() error) error

// Store is safe for concurrent use. The zero value is an empty store.
type Store struct {
	// PageSize is the most names that List returns. Zero means 1,000. Set it before the first request.
	PageSize int
	// Overwrite makes Create ignore existing objects, like a server without conditional writes. Set it before the first request.
	Overwrite bool

	mu       sync.Mutex
	objects  map[string][]byte
	hook     Hook
	requests int
}

// SetHook replaces the hook. Nil removes it.
func (s *Store) SetHook(h Hook) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hook = h
}

// Requests counts the calls of the four methods so far.
func (s *Store) Requests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests
}

// Objects returns all objects, without a request. The caller must not change their bytes.
func (s *Store) Objects() map[string][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.objects)
}

// Put creates or replaces an object without a request, as corruption would.
func (s *Store) Put(name string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.putLocked(name, data)
}

func (s *Store) putLocked(name string, data []byte) {
	if s.objects == nil {
		s.objects = map[string][]byte{}
	}
	s.objects[name] = bytes.Clone(data)
}

func (s *Store) request(ctx context.Context, op Op, name string, locked func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	s.mu.Lock()
	hook := s.hook
	s.requests++
	s.mu.Unlock()
	do := func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		return locked()
	}
	if hook == nil {
		return do()
	}
	return hook(ctx, op, name, do)
}

// Create implements archive.Store.
func (s *Store) Create(ctx context.Context, name string, data []byte) error {
	return s.request(ctx, Create, name, func() error {
		if _, taken := s.objects[name]; taken && !s.Overwrite {
			return fmt.Errorf("%s: %w", name, fs.ErrExist)
		}
		s.putLocked(name, data)
		return nil
	})
}

// Read implements archive.Store.
func (s *Store) Read(ctx context.Context, name string) (data []byte, err error) {
	err = s.request(ctx, Read, name, func() error {
		stored, ok := s.objects[name]
		if !ok {
			return fmt.Errorf("%s: %w", name, fs.ErrNotExist)
		}
		data = bytes.Clone(stored)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

// List implements archive.Store.
func (s *Store) List(ctx context.Context, prefix, after string) (names []string, err error) {
	err = s.request(ctx, List, prefix, func() error {
		names = nil
		for name := range s.objects {
			if strings.HasPrefix(name, prefix) && name > after {
				names = append(names, name)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	size := s.PageSize
	if size == 0 {
		size = 1000
	}
	return names[:min(len(names), size)], nil
}

// Delete implements archive.Store.
func (s *Store) Delete(ctx context.Context, name string) error {
	return s.request(ctx, Delete, name, func() error {
		delete(s.objects, name)
		return nil
	})
}
