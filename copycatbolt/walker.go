package copycatbolt

import (
	"bytes"
	"iter"

	bolt "go.etcd.io/bbolt"
)

type direction int

const (
	forward direction = iota
	backward
)

// compare orders two keys as a walk in this direction meets them.
func (d direction) compare(a, b []byte) int {
	if d == backward {
		return bytes.Compare(b, a)
	}
	return bytes.Compare(a, b)
}

// start says where a search begins. A nil key is the end of the bucket from which the direction leads away.
type start struct {
	direction direction
	key       []byte
	inclusive bool
}

// excludes reports whether a key lies before the start.
func (s start) excludes(key []byte) bool {
	if s.key == nil {
		return false
	}
	order := s.direction.compare(key, s.key)
	return order < 0 || order == 0 && !s.inclusive
}

// walker merges the stored and the written entries of a bucket. Writes may happen between its calls.
type walker struct {
	node   *node
	cursor *bolt.Cursor // nil until the first search in the file
	// ahead is where the cursor stands: at the first stored entry that the last search, in this direction, has not excluded.
	ahead     entry
	direction direction
	// written is the first written entry that the last search has not excluded, as of the node's revision then.
	written  entry
	revision uint64
	isStored bool // the last result was ahead
}

// seek returns the first entry from a start, or none.
func (w *walker) seek(from start) entry { return w.search(from, true) }

// step is seek for a start that is not before that of the previous call, if it has the same direction.
func (w *walker) step(from start) entry { return w.search(from, from.direction != w.direction) }

func (w *walker) search(from start, mustJump bool) entry {
	w.node.overlay.inFile++ // also the key of the start may be in the file
	w.direction = from.direction
	if w.node.stored != nil {
		if mustJump {
			w.jump(from)
		}
		for w.ahead.exists() && from.excludes(w.ahead.key) {
			w.move()
		}
		w.skipHidden()
	}
	w.written, w.revision = w.node.firstWritten(from), w.node.revision
	found := w.nearest()
	w.node.overlay.inFile--
	return *found
}

// canAdvance reports whether the last result was a stored entry in this direction, and the bucket has had no write since.
func (w *walker) canAdvance(d direction) bool {
	return w.isStored && w.direction == d && w.revision == w.node.revision
}

// advance is step from the last result, without a search. It requires canAdvance. The result is valid until the next call.
func (w *walker) advance() *entry {
	n := w.node
	n.overlay.inFile++
	w.move()
	found := &w.ahead
	if isAsStored := n.written == nil && n.path != topLevel; isAsStored {
		w.isStored = found.key != nil
	} else {
		w.skipHidden()
		found = w.nearest()
	}
	n.overlay.inFile--
	return found
}

// nearest chooses between the stored and the written entry.
func (w *walker) nearest() *entry {
	w.isStored = w.ahead.exists() && (!w.written.exists() || w.direction.compare(w.ahead.key, w.written.key) < 0)
	if w.isStored {
		return &w.ahead
	}
	return &w.written
}

// jump puts the cursor at the first stored entry from a start, or one before that.
func (w *walker) jump(from start) {
	if w.cursor == nil {
		w.cursor = w.node.stored.Cursor()
	}
	w.ahead = entry{}
	if from.direction == forward || from.key != nil {
		w.ahead.key, w.ahead.value = w.cursor.Seek(from.key)
	}
	if from.direction == backward && !w.ahead.exists() {
		w.ahead.key, w.ahead.value = w.cursor.Last()
	}
}

func (w *walker) move() {
	if w.direction == forward {
		w.ahead.key, w.ahead.value = w.cursor.Next()
	} else {
		w.ahead.key, w.ahead.value = w.cursor.Prev()
	}
}

// hiddenRun is a range of stored keys that are all hidden, in the order of a walk. The zero value is empty.
// Without it, a loop of First and Delete would pass all deleted keys each time.
type hiddenRun struct{ first, last []byte }

func (r hiddenRun) contains(d direction, key []byte) bool {
	return r.first != nil && d.compare(r.first, key) <= 0 && d.compare(key, r.last) <= 0
}

func (w *walker) skipHidden() {
	known, run := &w.node.skipped[w.direction], hiddenRun{first: w.ahead.key}
	for ; w.ahead.exists() && w.node.hides(w.ahead.key); w.move() {
		if run.last = w.ahead.key; known.contains(w.direction, run.last) {
			if w.direction.compare(known.first, run.first) < 0 {
				run.first = known.first
			}
			run.last, _ = w.cursor.Seek(known.last)
		}
	}
	if run.last != nil {
		*known = run
	}
}

func (n *node) firstWritten(from start) (found entry) {
	if n.written == nil {
		return entry{}
	}
	take := func(e entry) (goOn bool) {
		if from.excludes(e.key) {
			return true
		}
		found = e
		return false
	}
	switch {
	case from.direction == forward:
		n.written.AscendGreaterOrEqual(entry{key: from.key}, take)
	case from.key != nil:
		n.written.DescendLessOrEqual(entry{key: from.key}, take)
	default:
		n.written.Descend(take)
	}
	return found
}

// entriesFrom yields the entries in order, from the given key on. Nil means all.
func (n *node) entriesFrom(key []byte) iter.Seq[entry] {
	return func(yield func(entry) bool) {
		w := walker{node: n}
		for e := w.seek(start{key: key, inclusive: true}); e.exists() && yield(e); {
			if w.canAdvance(forward) {
				e = *w.advance()
			} else {
				e = w.step(start{key: e.key})
			}
		}
	}
}
