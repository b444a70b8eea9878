package vfs

import (
	"cmp"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Guard is an FS that stops changing names once a directory is no longer the one it was, so that
// nothing is created in, or removed from, whatever took its place.
//
// A directory is identified by an anchor: a file in it that the Guard holds open. Every call that
// changes a name first checks the anchor of the nearest anchored directory above that name. After
// one anchor was found displaced, all such calls fail with ErrDisplaced, permanently. Files are
// returned unwrapped, so reads, writes and syncs cost nothing extra.
type Guard struct {
	FS

	displaced atomic.Pointer[error]

	mu      sync.Mutex // never held over I/O
	anchors []*anchor
}

type anchor struct {
	name, dir string

	mu     sync.Mutex // held over a check, and while Rename replaces the file
	file   File       // nil: the next check opens it
	closed bool
}

// NewGuard returns a Guard without anchors.
func NewGuard(fsys FS) *Guard { return &Guard{FS: fsys} }

// Anchor makes an existing file the anchor of its directory. Only Rename may replace it afterwards.
func (g *Guard) Anchor(name string) error {
	f, err := g.Open(name)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.anchors = append(g.anchors, &anchor{name: path.Clean(name), dir: path.Dir(name), file: f})
	return nil
}

func (g *Guard) allAnchors() []*anchor {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clip(g.anchors)
}

// Check checks all anchors. An error other than ErrDisplaced means that the file system could not tell.
func (g *Guard) Check() error {
	var unknown error
	for _, a := range g.allAnchors() {
		unknown = cmp.Or(unknown, g.check(a))
	}
	return cmp.Or(g.failure(), unknown)
}

func (g *Guard) failure() error {
	if err := g.displaced.Load(); err != nil {
		return *err
	}
	return nil
}

func (g *Guard) check(a *anchor) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	var err error
	switch {
	case a.closed:
	case a.file != nil:
		err = CheckName(a.file, a.name)
	default:
		a.file, err = g.Open(a.name)
		err = displacement(a.name, true, err)
	}
	if errors.Is(err, ErrDisplaced) {
		g.displaced.CompareAndSwap(nil, &err)
	}
	return err
}

// nearest returns the anchor of the deepest directory that is or contains name, or nil.
func (g *Guard) nearest(name string) (nearest *anchor) {
	name = path.Clean(name) + "/"
	for _, a := range g.allAnchors() {
		if strings.HasPrefix(name, a.dir+"/") && (nearest == nil || len(a.dir) > len(nearest.dir)) {
			nearest = a
		}
	}
	return nearest
}

// mayChange fails only for a displacement: the operation itself reports any other fault.
func (g *Guard) mayChange(name string) error {
	if a := g.nearest(name); a != nil {
		_ = g.check(a)
	}
	return g.failure()
}

// MayChange returns ErrDisplaced if fsys is a Guard that would refuse to change name. It is for
// writers that bypass fsys.
func MayChange(fsys FS, name string) error {
	if g, ok := fsys.(*Guard); ok {
		return g.mayChange(name)
	}
	return nil
}

// Create implements FS.
func (g *Guard) Create(name string) (File, error) {
	if err := g.mayChange(name); err != nil {
		return nil, err
	}
	return g.FS.Create(name)
}

// OpenReadWrite implements FS.
func (g *Guard) OpenReadWrite(name string) (File, error) {
	if err := g.mayChange(name); err != nil {
		return nil, err
	}
	return g.FS.OpenReadWrite(name)
}

// Lock implements FS.
func (g *Guard) Lock(name string) (io.Closer, error) {
	if err := g.mayChange(name); err != nil {
		return nil, err
	}
	return g.FS.Lock(name)
}

// MkdirAll implements FS.
func (g *Guard) MkdirAll(dir string) error { return g.change(g.FS.MkdirAll, dir) }

// Remove implements FS.
func (g *Guard) Remove(name string) error { return g.change(g.FS.Remove, name) }

// RemoveAll implements FS.
func (g *Guard) RemoveAll(name string) error { return g.change(g.FS.RemoveAll, name) }

func (g *Guard) change(op func(string) error, name string) error {
	if err := g.mayChange(name); err != nil {
		return err
	}
	return op(name)
}

// Rename implements FS. A file that is renamed over an anchor becomes the anchor.
func (g *Guard) Rename(oldname, newname string) error {
	if err := g.mayChange(newname); err != nil {
		return err
	}
	a := g.nearest(newname)
	if a == nil || a.name != path.Clean(newname) {
		return g.FS.Rename(oldname, newname)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	_ = a.release() // it was only read; Windows does not replace an open file
	err := g.FS.Rename(oldname, newname)
	if !a.closed {
		a.file, _ = g.Open(a.name) // the next check tries again
	}
	return err
}

func (a *anchor) release() error {
	f := a.file
	if a.file = nil; f == nil {
		return nil
	}
	return f.Close()
}

// Close closes the anchors.
func (g *Guard) Close() (err error) {
	for _, a := range g.allAnchors() {
		a.mu.Lock()
		a.closed = true
		err = errors.Join(err, a.release())
		a.mu.Unlock()
	}
	return err
}
