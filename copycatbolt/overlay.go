package copycatbolt

import (
	"bytes"
	"slices"

	"github.com/google/btree"
	bolt "go.etcd.io/bbolt"
)

// overlay keeps writes in memory, above a bbolt transaction that has no writes of its own.
//
// After a write, bbolt's cursors skip keys, stop early or never return, depending on the pages. Those differ between
// copies, even after equal transactions. So bbolt is only ever read as it was committed, and gets the writes at the end.
type overlay struct {
	root                      *node
	undo                      []undoStep // since the last call of keep
	knownVersion, keptVersion *uint64    // now, and at the last call of keep. Nil means that of the file
	// inFile counts the reads of the file that have begun and not returned. If it stays above zero, one has panicked.
	inFile int
}

func newOverlay(tx *bolt.Tx) *overlay {
	o := &overlay{}
	o.root = &node{overlay: o, stored: tx.Cursor().Bucket()}
	return o
}

// entry is a key with its value, which is nil for a bucket. The zero entry means none. Its bytes never change.
type entry struct{ key, value []byte }

func (e entry) exists() bool   { return e.key != nil }
func (e entry) isBucket() bool { return e.key != nil && e.value == nil }
func (e entry) isValue() bool  { return e.value != nil }

// node is a bucket in an overlay.
type node struct {
	overlay  *overlay
	parent   *node
	path     bucketPath
	sequence uint64
	fill     float64 // bbolt's FillPercent, or zero
	deleted  bool

	stored *bolt.Bucket // nil if the overlay has created the bucket
	finder *bolt.Cursor // of lookup
	// A write usually follows a read of its key. So lookup keeps the last key that it has sought in the file, and the result.
	sought []byte
	found  entry

	written  *btree.BTreeG[entry] // nil until the first write
	revision uint64               // counts the changes of written
	hidden   map[string]entry     // the stored entries that were deleted or replaced
	children map[string]*node     // all created buckets, and the stored ones that were opened
	skipped  [2]hiddenRun         // for each direction

	handle *Bucket // in the latest Tx that has opened it
}

// find returns the bucket at a path, or nil.
func (o *overlay) find(path bucketPath) *node {
	n := o.root
	for name := range path.names() {
		if n = n.child(name); n == nil {
			return nil
		}
	}
	return n
}

// hides reports whether a stored entry is not part of the bucket.
func (n *node) hides(key []byte) bool {
	_, isHidden := n.hidden[string(key)]
	return isHidden || isMetaBucket(n.path, key)
}

// lookup may return the given key as that of a bucket.
func (n *node) lookup(key []byte) entry {
	if n.written != nil {
		if e, found := n.written.Get(entry{key: key}); found {
			return e
		}
	}
	if n.stored == nil || len(key) == 0 || n.hides(key) {
		return entry{}
	}
	if n.children[string(key)] != nil {
		return entry{key: key}
	}
	if !bytes.Equal(key, n.sought) {
		n.seekStored(key)
	}
	return n.found
}

func (n *node) seekStored(key []byte) {
	if n.finder == nil {
		n.finder = n.stored.Cursor()
	}
	n.overlay.inFile++
	n.sought, n.found = n.sought[:0], entry{}
	if found, value := n.finder.Seek(key); bytes.Equal(found, key) {
		n.found = entry{found, value}
	}
	n.sought = append(n.sought, key...)
	n.overlay.inFile--
}

// child returns a nested bucket, or nil. Its writes must have one place, so it is the same node each time.
func (n *node) child(name []byte) *node {
	child := n.children[string(name)]
	if child == nil {
		if child = n.openStored(name); child != nil {
			n.setChild(name, child)
		}
	}
	return child
}

// openStored returns a new node for a nested bucket that the file has, or nil.
func (n *node) openStored(name []byte) (child *node) {
	if n.stored == nil || len(name) == 0 || n.hides(name) {
		return nil
	}
	n.overlay.inFile++
	if stored := n.stored.Bucket(name); stored != nil {
		child = n.newChild(name)
		child.stored, child.sequence = stored, stored.Sequence()
	}
	n.overlay.inFile--
	return child
}

func (n *node) newChild(name []byte) *node {
	return &node{overlay: n.overlay, parent: n, path: n.path.child(name)}
}

// setChild takes nil to forget a child.
func (n *node) setChild(name []byte, child *node) {
	if child == nil {
		delete(n.children, string(name))
		return
	}
	if n.children == nil {
		n.children = map[string]*node{}
	}
	n.children[string(name)] = child
}

// isDeleted reports whether the bucket, or one above it, has been deleted.
func (n *node) isDeleted() bool {
	return n.deleted || n.parent != nil && n.parent.isDeleted()
}

// isWithin reports whether n is the other bucket, or is nested in it.
func (n *node) isWithin(other *node) bool {
	return n == other || n.parent != nil && n.parent.isWithin(other)
}

// undoStep has what a key or the sequence of a bucket was before a write.
type undoStep struct {
	node     *node
	sequence uint64

	key     []byte // nil for a write of the sequence
	written entry
	hid     bool  // the write has hidden a stored entry
	child   *node // that the write has deleted
}

const treeDegree = 16

// replace puts next in the place of old, which lookup has returned for the key. Either may be none.
func (n *node) replace(key []byte, old, next entry) {
	step := undoStep{node: n, sequence: n.sequence, key: key, child: n.children[string(key)]}
	step.written = n.setWritten(key, next)
	if step.hid = old.exists() && !step.written.exists(); step.hid {
		n.hidden[string(key)] = old
	}
	if step.child != nil {
		step.child.deleted = true
		n.setChild(key, nil)
	}
	if next.isBucket() {
		n.setChild(key, n.newChild(key))
	}
	n.overlay.undo = append(n.overlay.undo, step)
}

func keyLess(a, b entry) bool { return bytes.Compare(a.key, b.key) < 0 }

func (n *node) setWritten(key []byte, e entry) (previous entry) {
	if n.written == nil {
		n.written = btree.NewWithFreeListG(treeDegree, keyLess, btree.NewFreeListG[entry](0))
		n.hidden = map[string]entry{}
	}
	if n.revision++; e.exists() {
		previous, _ = n.written.ReplaceOrInsert(e)
	} else {
		previous, _ = n.written.Delete(entry{key: key})
	}
	return previous
}

func (n *node) setSequence(sequence uint64) {
	n.overlay.undo = append(n.overlay.undo, undoStep{node: n, sequence: n.sequence})
	n.sequence = sequence
}

// keep makes the writes so far final.
func (o *overlay) keep() { o.undo, o.keptVersion = o.undo[:0], o.knownVersion }

// rollBack undoes the writes since the last call of keep.
func (o *overlay) rollBack() {
	for _, step := range slices.Backward(o.undo) {
		n := step.node
		if n.sequence = step.sequence; step.key == nil {
			continue
		}
		n.setWritten(step.key, step.written)
		if step.hid {
			delete(n.hidden, string(step.key))
			n.skipped = [2]hiddenRun{}
		}
		if n.setChild(step.key, step.child); step.child != nil {
			step.child.deleted = false
		}
	}
	o.knownVersion = o.keptVersion
	o.keep()
}
